// Adds jobs to a queue of BullMQ and completes them, 50 at a time: bullmq_rate.js PORT JOBS
// Prints the jobs per second and the p99 of adding one, in the columns of redis-benchmark's CSV.
"use strict";

const { Queue, Worker } = require("bullmq");

const [port, jobs] = process.argv.slice(2).map(Number);
const connection = { host: "127.0.0.1", port };

async function main() {
  const queue = new Queue("rate", { connection });
  const worker = new Worker("rate", async () => {}, { connection, concurrency: 50, removeOnComplete: { count: 100 } });
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  const began = Date.now();
  const times = [];
  let [added, completed] = [0, 0];
  const done = new Promise((resolve) => worker.on("completed", () => ++completed === jobs && resolve(jobs)));
  const add = async () => {
    while (added++ < jobs) {
      const sent = Date.now();
      await queue.add("mail", { to: "someone", items: [1, 2, 3] });
      times.push(Date.now() - sent);
    }
  };
  await Promise.all([done, ...Array.from({ length: 50 }, add)]);
  const p99 = times.sort((one, other) => one - other)[Math.floor(jobs * 0.99)];
  console.log(`jobs,${(jobs * 1000) / (Date.now() - began)},,,,,${p99},`);
  await Promise.all([worker.close(), queue.close()]);
}

main();
