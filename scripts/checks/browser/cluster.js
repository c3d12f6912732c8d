// A `kelp dev` in a temporary directory, and the clients that check it apart from the page.
"use strict";

const assert = require("node:assert/strict");
const { execFile, spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const net = require("node:net");
const os = require("node:os");
const path = require("node:path");
const { promisify } = require("node:util");

const { until } = require("./until");

async function run(program, args, input) {
  const running = promisify(execFile)(program, args, { encoding: "latin1" });
  running.child.stdin.end(input);
  return (await running).stdout.replace(/\n$/, "");
}

/** Ports that are free on 127.0.0.1 now. */
async function freePorts(count) {
  const servers = Array.from({ length: count }, () => net.createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}

class Cluster {
  output = "";

  constructor(program) {
    this.program = program;
    this.directory = fs.mkdtempSync(path.join(os.tmpdir(), "kelp-console-"));
  }

  async start(...options) {
    const ports = options.includes("--base-port") ? [] : ["--base-port", "0"];
    this.process = spawn(this.program, ["dev", ...ports, "--dir", this.directory, ...options]);
    this.process.on("error", (error) => (this.output += error.message));
    this.exited = new Promise((resolve) => this.process.once("close", resolve));
    for (const stream of [this.process.stdout, this.process.stderr]) {
      stream.on("data", (data) => (this.output += data));
    }
    [, this.console] = await until("the address of the console", () => {
      assert.equal(this.process.exitCode, null, "kelp dev has exited");
      return this.output.match(/^console +(http:\S+)\s/m);
    });
  }

  /** Ends `kelp dev`, and starts it in the same directory. */
  async restart(...options) {
    this.process.kill("SIGTERM");
    await this.exited;
    this.output = "";
    await this.start(...options);
  }

  async stop() {
    this.process.kill("SIGTERM");
    await this.exited;
    fs.rmSync(this.directory, { recursive: true, force: true });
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

module.exports = { Cluster, freePorts };
