// Records the metrics of three nodes under load, while the leader is killed and started again.
//
// Arguments: the repository, the folder of the recording, the kelp binary. The folder gets the
// data of Prometheus and, last, `times.json`. It runs under scripts/checks/support/start-cluster.

import { execFile } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { startLoad } from "./load.mjs";
import { startPrometheus } from "./processes.mjs";

/** The phases, in seconds. The node is down long enough for KelpNodeDown to fire. */
const SECONDS = { warmUp: 45, healthy: 135, down: 60, recovered: 105 };

/** The targets in the shipped configuration, in the order of the nodes. */
const TARGETS = ["127.0.0.1:4802", "127.0.0.1:4812", "127.0.0.1:4822"];

const [root, recording, kelp] = process.argv.slice(2);
const directory = process.env.CLUSTER_DIR;

rmSync(recording, { recursive: true, force: true });
mkdirSync(recording, { recursive: true });

const { nodes } = JSON.parse(readFileSync(join(directory, "cluster.json"), "utf8"));
const prometheus = await startPrometheus(recording, configure(nodes));
const load = startLoad(kelp, nodes, join(recording, "bench.log"));
const from = await phase("warmUp");
await phase("healthy");
const { leader } = JSON.parse(
    await run("leader", "show", "--endpoints", nodes[0].client, "-ojson"),
);
await run("dev", "node", "kill", `${leader}`, "--dir", directory);
const outage = await phase("down");
await run("dev", "node", "start", `${leader}`, "--dir", directory);
const to = await phase("recovered");
prometheus.check();
await prometheus.stop();
await load.stop();
writeFileSync(join(recording, "times.json"), JSON.stringify({ from, outage, to }));

async function run(...args) {
    return (await promisify(execFile)(kelp, args)).stdout;
}

/** Waits for the length of a phase and returns the time of its end. */
async function phase(name) {
    console.log(`recording: ${name}, ${SECONDS[name]} s`);
    await sleep(SECONDS[name] * 1000);
    return Date.now();
}

/** Copies the shipped configuration and rules, and changes only the ports of the targets. */
function configure(nodes) {
    const folder = join(recording, "configuration");
    cpSync(join(root, "deploy/prometheus"), folder, { recursive: true });
    const path = join(folder, "prometheus.yml");
    let text = readFileSync(path, "utf8");
    TARGETS.forEach((target, index) => {
        if (!text.includes(`"${target}"`))
            throw new Error(`prometheus.yml does not name ${target}`);
        text = text.replace(`"${target}"`, `"${nodes[index].http}"`);
    });
    writeFileSync(path, text);
    return path;
}
