// An application of the torture: jobs of BullMQ, handed in until standard input ends, and then finished: bullmq.js HOST:PORT ...
// Each job that was accepted is in one of the queue's states at any moment, and completed in the end. Prints what its users would
// complain of ("violated ..."), and at the end how many jobs are left ("left N ...").
"use strict";

const { setTimeout } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");
const { Cluster, Redis } = require("ioredis");

const nodes = process.argv.slice(2).map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});
const quietly = () => {};
const prefix = "{bull}";

async function connect() {
  const patiently = { maxRetriesPerRequest: null, retryStrategy: () => 50 };
  const first = new Redis({ ...nodes[0], ...patiently });
  first.on("error", quietly);
  const isCluster = (await first.info("cluster")).includes("cluster_enabled:1");
  if (!isCluster) return () => first.duplicate();
  first.disconnect();
  return () => new Cluster(nodes, { clusterRetryStrategy: () => 50, redisOptions: { maxRetriesPerRequest: null } });
}

let isOpen = true;
process.stdin.resume();
process.stdin.on("end", () => (isOpen = false));

async function main() {
  const connection = await connect();
  const client = () => {
    const made = connection();
    made.on("error", quietly);
    return made;
  };
  const queue = new Queue("work", { connection: client(), prefix });
  queue.on("error", quietly);
  const tries = new Map();
  let workedAt = Date.now();
  const work = async (job) => {
    workedAt = Date.now();
    tries.set(job.id, (tries.get(job.id) ?? 0) + 1);
    await setTimeout(Math.random() * 10);
    // Every tenth fails at first.
    if (job.data.number % 10 === 0 && tries.get(job.id) === 1) throw new Error("again");
    return job.data.number * 2;
  };
  const options = { concurrency: 4, lockDuration: 3000, stalledInterval: 1000, maxStalledCount: 1000 };
  const startWorker = () => new Worker("work", work, { connection: client(), prefix, ...options }).on("error", quietly);
  let worker = startWorker();
  // After a primary has died, a worker on a cluster client can hang for good, with Redis too. A liveness probe would replace it.
  setInterval(() => {
    if (Date.now() - workedAt < 30000) return;
    console.error("bullmq: the worker has taken no job for 30 s, and is replaced");
    worker.close(true).catch(quietly);
    [worker, workedAt] = [startWorker(), Date.now()];
  }, 1000);

  const accepted = new Set();
  const look = async (id) => {
    const state = await queue.getJobState(id).catch(quietly);
    if (state === "completed") accepted.delete(id);
    return state;
  };
  const audit = async () => {
    while (isOpen) {
      await setTimeout(100);
      const ids = [...accepted].slice(0, 20);
      for (const id of ids) {
        const state = await look(id);
        if (state === "unknown" || state === "failed") console.log(`violated bullmq: ${id} is ${state}`);
      }
    }
  };
  const auditing = audit();
  for (let number = 1; isOpen; number++) {
    const delay = number % 7 === 0 ? 100 : 0;
    const more = { jobId: `job-${number}`, attempts: 1000, backoff: { type: "fixed", delay: 20 }, delay };
    // The same id twice is one job.
    while (!(await queue.add("double", { number }, more).catch(quietly))) await setTimeout(10);
    accepted.add(`job-${number}`);
    await setTimeout(Math.random() * 20);
  }
  await auditing;
  while (accepted.size > 0) {
    const states = [];
    for (const id of [...accepted]) states.push(`${id} is ${await look(id)}`);
    if (accepted.size > 0) console.log(`left ${accepted.size} of bullmq: ${states.slice(0, 5).join(", ")}`);
    await setTimeout(200);
  }
  console.log("left 0");
  process.exit(0);
}

main().catch((error) => {
  console.log(`violated bullmq: ${error.stack.replaceAll("\n", " ")}`);
  process.exit(1);
});
