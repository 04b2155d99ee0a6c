// One application on each node, with a Socket.IO server, a client of that server and a BullMQ worker: presence.js HOST:PORT ...
// For each line of standard input, prints how many sockets and workers each application finds, and how many hear its broadcast.
"use strict";

const { once } = require("node:events");
const { createServer } = require("node:http");
const { createInterface } = require("node:readline");
const { createAdapter } = require("@socket.io/redis-adapter");
const { Queue, Worker } = require("bullmq");
const { Redis } = require("ioredis");
const { Server } = require("socket.io");
const { io } = require("socket.io-client");

const quietly = () => {};
const TIMEOUT = 10000;
// The adapter does not await its PUBLISH, which a node refuses just after a restart.
process.on("unhandledRejection", (error) => console.error(error.message));

async function start(address) {
  const [host, port] = address.split(":");
  const connect = () =>
    new Redis({ host, port: Number(port), maxRetriesPerRequest: null, retryStrategy: () => 50 }).on("error", quietly);
  const [publisher, subscriber, http] = [connect(), connect(), createServer()];
  const server = new Server(http, { adapter: createAdapter(publisher, subscriber, { requestsTimeout: TIMEOUT }) });
  await once(http.listen(0, "127.0.0.1"), "listening");
  const socket = io(`http://127.0.0.1:${http.address().port}`, { transports: ["websocket"] });
  socket.on("call", (answer) => answer("here"));
  const worker = new Worker("work", async () => {}, { connection: connect() }).on("error", quietly);
  const queue = new Queue("work", { connection: connect() }).on("error", quietly);
  // The answer to PING follows those to the adapter's subscriptions.
  await Promise.all([once(socket, "connect"), worker.waitUntilReady(), subscriber.ping()]);
  return { server, queue };
}

async function main() {
  const applications = await Promise.all(process.argv.slice(2).map(start));
  const count = (find) =>
    Promise.all(applications.map((one) => find(one).then((found) => found.length, (error) => error.message)));
  for await (const line of createInterface({ input: process.stdin })) {
    const sockets = await count(({ server }) => server.fetchSockets());
    const workers = await count(({ queue }) => queue.getWorkers());
    const heard = await count(({ server }) => server.timeout(TIMEOUT).emitWithAck("call"));
    console.log(line === "count" ? `sockets ${sockets} workers ${workers} heard ${heard}` : `unknown: ${line}`);
  }
  process.exit(0);
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
