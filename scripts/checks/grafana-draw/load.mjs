// A light load at a fixed rate that gives every panel something to show.

import { execFile } from "node:child_process";
import { createSocket } from "node:dgram";
import { connect } from "node:net";

import { start } from "./processes.mjs";

/** Writes 0.8 MB a second. Nodes discard log only beyond 128 MiB, which a panel must show. */
const BENCH = "--rate 200 --reads 60 --keys 8000 --value-bytes 10KiB --clients 6 --duration 1h";

/** Each Redis port receives one round of commands in this time. */
const REDIS_ROUND_MS = 250;

/** The time between two telemetry datagrams, and between two of the rarer requests. */
const RARE_MS = 1000;

/** Starts the load. The result's `stop` throws if `kelp bench` has exited early. */
export function startLoad(kelp, nodes, log) {
    const endpoints = ["--endpoints", nodes.map((node) => node.client).join(",")];
    const bench = start(kelp, ["bench", ...endpoints, ...BENCH.split(" ")], log);
    const stops = [rareRequests(kelp, endpoints), ...nodes.map(redis), ...nodes.map(telemetry)];
    return {
        async stop() {
            stops.forEach((stop) => stop());
            bench.check();
            await bench.stop();
        },
    };
}

/** Calls `action` with a rising count, and returns the function that ends this. */
function every(milliseconds, action) {
    let count = 0;
    const timer = setInterval(() => action(count++), milliseconds);
    return () => clearInterval(timer);
}

function target(address) {
    const { hostname, port } = new URL(`tcp://${address}`);
    return [Number(port), hostname];
}

/** Requests that `kelp bench` does not send. Failures are for the dashboards to show. */
function rareRequests(kelp, endpoints) {
    const requests = ["put one 1", "scan --limit 10", "get absent", "del one"];
    return every(RARE_MS, (count) => {
        const words = requests[count % requests.length].split(" ");
        execFile(kelp, [...words, ...endpoints], () => {});
    });
}

/** Keeps one connection, and opens another after the node has closed it. */
function redis(node) {
    let socket;
    const stop = every(REDIS_ROUND_MS, (count) => {
        if (!socket || socket.destroyed) {
            socket = connect(...target(node.resp)).on("error", () => {});
            socket.resume();
        }
        const key = `session:${count % 500}`;
        const commands = [`SET ${key} open`, `GET ${key}`, `GET session:0`, "INCR visits"];
        if (count % 2 === 0) commands.push(`HSET user:${count % 50} seen ${count}`);
        if (!socket.writableNeedDrain) socket.write(`${commands.join("\r\n")}\r\n`);
    });
    return () => {
        stop();
        socket?.destroy();
    };
}

/** Sends one value as a local application would; see docs/formats/heartbeat.md. */
function telemetry(node) {
    const socket = createSocket("udp4");
    const stop = every(RARE_MS, (count) => {
        const line = `queue.depth=${Math.round(20 + 10 * Math.sin(count / 20 + node.id))}`;
        const header = Buffer.from([0xa1, 0x05, 0, line.length]);
        socket.send([header, Buffer.from(line)], ...target(node.peer));
    });
    return () => {
        stop();
        socket.close();
    };
}
