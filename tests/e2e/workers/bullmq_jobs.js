// BullMQ with its default settings. Arguments and input: see tests/e2e/tests/workers.rs.
"use strict";

const { writeFile } = require("node:fs/promises");
const { createInterface } = require("node:readline");
const { Queue, Worker } = require("bullmq");

async function produce() {
  for await (const line of createInterface({ input: process.stdin })) {
    const [url, path] = line.split(/ (.*)/);
    const queue = new Queue("jobs", { connection: { url } });
    await queue.add("touch", { path });
    await queue.close();
  }
}

const url = process.argv[2];
if (url) new Worker("jobs", (job) => writeFile(job.data.path, ""), { connection: { url } });
else produce();
