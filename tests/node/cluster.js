// A client of a cluster counts up until standard input ends: cluster.js ioredis|redis HOST:PORT
// An answered increment must never be lost, and a node must answer each request or close its connection.
"use strict";

const patience = 60_000;
const callTimeout = 20_000;
// Between two calls of a counter. It leaves the processors to the nodes.
const pause = 20;
const [library, address] = process.argv.slice(2);
const [host, port] = address.split(":");

// The open sockets, each with the number of bytes that it had sent when it last received some.
const sockets = new Map();
require("diagnostics_channel").subscribe("net.client.socket", ({ socket }) => {
  sockets.set(socket, 0);
  socket.on("data", () => sockets.set(socket, socket.bytesWritten));
  socket.on("close", () => sockets.delete(socket));
});

const libraries = {
  async ioredis() {
    const { Cluster } = require("ioredis");
    const options = { clusterRetryStrategy: () => 50, redisOptions: { maxRetriesPerRequest: 3 } };
    return new Cluster([{ host, port: Number(port) }], options).on("error", () => {});
  },
  redis() {
    const { createCluster } = require("redis");
    const options = { rootNodes: [{ url: `redis://${address}` }], maxCommandRedirections: 3 };
    return createCluster(options).on("error", () => {}).connect();
  },
};
let client;

let ended = false;
process.stdin.resume();
process.stdin.on("end", () => (ended = true));

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

// Throws if a node leaves a request without an answer.
async function checkSockets() {
  const waiting = [...sockets].filter(([socket, answered]) => socket.bytesWritten > answered);
  await sleep(callTimeout);
  const silent = waiting.find(([socket, answered]) => sockets.get(socket) === answered);
  if (silent) throw new RangeError(`${silent[0].remoteAddress} does not answer a request`);
}

// Neither library limits the time of a call. If one is stuck although the nodes have answered, the client is replaced.
async function call(command, key) {
  const used = (client ??= libraries[library]());
  let timer;
  const late = new Promise((resolve) => (timer = setTimeout(resolve, callTimeout)));
  const connected = used.catch((error) => {
    client = undefined;
    throw error;
  });
  const reply = connected.then((connection) => connection[command](key));
  const value = await Promise.race([reply, late]).finally(() => clearTimeout(timer));
  if (value !== undefined) return Number(value);
  await checkSockets();
  if (client === used) client = undefined;
  throw new Error(`${library} has not completed a call`);
}

// Repeats a call until it is answered.
async function repeat(command, key) {
  const began = Date.now();
  for (;;) {
    try {
      return await call(command, key);
    } catch (error) {
      if (error instanceof RangeError || Date.now() - began > patience) throw error;
      await sleep(10);
    }
  }
}

async function count(key) {
  let last = 0;
  while (!ended) {
    const value = await repeat("incr", key);
    if (value <= last) throw new Error(`${key}: ${value} after ${last}`);
    last = value;
    await sleep(pause);
  }
  const value = await repeat("get", key);
  if (last === 0 || value < last) throw new Error(`${key}: ${value}, was ${last}`);
}

async function main() {
  await repeat("get", library);
  console.log("ready");
  await Promise.all([1, 2, 3, 4].map((number) => count(`${library}:${number}`)));
}

main().then(
  () => process.exit(0),
  (error) => {
    console.error(error);
    process.exit(1);
  }
);
