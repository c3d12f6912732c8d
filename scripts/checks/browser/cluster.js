// A cluster of the harness in a temporary directory, and the clients that check it apart from the page.
"use strict";

const assert = require("node:assert/strict");
const { execFile, spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const readline = require("node:readline");
const { promisify } = require("node:util");

const HARNESS = path.join(__dirname, "../support/start-cluster");

async function run(program, args, input) {
  const running = promisify(execFile)(program, args, { encoding: "latin1" });
  running.child.stdin.end(input);
  return (await running).stdout.replace(/\n$/, "");
}

class Cluster {
  constructor(program) {
    this.program = path.resolve(program);
    this.parent = fs.mkdtempSync(path.join(os.tmpdir(), "kelp-console-"));
    this.directory = path.join(this.parent, "cluster");
  }

  /** Starts `kelp dev`, or with `--hosts` a node on each. Returns the nodes when they are ready. */
  async start(...options) {
    const args = ["serve", this.program, "--dir", this.directory, ...options];
    this.harness = spawn(HARNESS, args, { stdio: ["pipe", "pipe", "inherit"] });
    this.exited = once(this.harness, "close");
    for await (const line of readline.createInterface(this.harness.stdout)) return JSON.parse(line);
    assert.fail("the cluster has not started");
  }

  /** Ends `kelp dev`, and starts it in the same directory. */
  async restart(...options) {
    this.harness.stdin.end();
    await this.exited;
    await this.start(...options);
  }

  async stop() {
    this.harness.stdin.end();
    await this.exited;
    fs.rmSync(this.parent, { recursive: true, force: true });
  }

  get output() {
    return fs.readFileSync(`${this.directory}.log`, "utf8");
  }

  get console() {
    return this.output.match(/^console +(http:\S+)\s/m)[1];
  }

  get nodes() {
    return JSON.parse(fs.readFileSync(path.join(this.directory, "cluster.json"))).nodes;
  }

  /** Runs a client command of `kelp` and returns its output. */
  kelp(...args) {
    const endpoints = this.nodes.map((node) => node.client).join();
    return run(this.program, ["--endpoints", endpoints, "--timeout", "60s", ...args]);
  }

  control(action, id) {
    return run(this.program, ["dev", "node", action, String(id), "--dir", this.directory]);
  }

  /** Runs commands in the syntax of redis-cli. Each character of the result is one byte. */
  redis(...commands) {
    return run("redis-cli", this.#redisAddress(), `${commands.join("\n")}\n`);
  }

  /** Sends one command many times, in one pipeline. */
  repeat(count, ...args) {
    const load = ["-q", "-c", "1", "-P", "100", "-n", String(count)];
    return run("redis-benchmark", [...this.#redisAddress(), ...load, ...args]);
  }

  #redisAddress() {
    const [host, port] = this.nodes.find((node) => node.pid).resp.split(":");
    return ["-h", host, "-p", port];
  }
}

module.exports = { Cluster };
