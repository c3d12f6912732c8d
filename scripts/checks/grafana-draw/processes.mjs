// Child processes that end with this script, and Prometheus as one of them.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { openSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

/** A server answers within this time after its start, also on a busy machine. */
const START_MS_MAX = 60_000;

const running = new Set();
process.on("exit", () => running.forEach((child) => child.kill()));
process.on("SIGINT", () => process.exit(130));
process.on("SIGTERM", () => process.exit(143));

/** Starts a program with its output in the file `log`. */
export function start(program, args, log, env = {}) {
    const file = openSync(log, "w");
    const stdio = ["ignore", file, file];
    const child = spawn(program, args, { stdio, env: { ...process.env, ...env } });
    running.add(child);
    child.on("exit", () => running.delete(child));
    return {
        /** Throws if the program has exited. */
        check() {
            if (!running.has(child)) throw new Error(`${program} has exited; see ${log}`);
        },
        /** Polls until `isReady` resolves to true. */
        async ready(isReady) {
            for (const end = Date.now() + START_MS_MAX; !(await isReady()); await sleep(200)) {
                this.check();
                if (Date.now() > end) throw new Error(`${program} is not ready; see ${log}`);
            }
        },
        async stop() {
            if (running.has(child) && child.kill()) await once(child, "exit");
        },
    };
}

/** Starts Prometheus on a free port, with its data in the folder of a recording. */
export async function startPrometheus(recording, configuration) {
    const address = `127.0.0.1:${await freePort()}`;
    const args = [
        `--config.file=${configuration}`,
        `--storage.tsdb.path=${join(recording, "series")}`,
        `--web.listen-address=${address}`,
    ];
    const server = start("prometheus", args, join(recording, "prometheus.log"));
    const url = `http://${address}`;
    await server.ready(() =>
        fetch(`${url}/-/ready`).then(
            (reply) => reply.ok,
            () => false,
        ),
    );
    return { ...server, url };
}

async function freePort() {
    const server = createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
    const { port } = server.address();
    await once(server.close(), "close");
    return port;
}
