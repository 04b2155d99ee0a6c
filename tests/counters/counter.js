// Increments a key for ever with a library's default settings. Arguments and output: see tests/tests/client_restarts/counter.rs.
const { setTimeout: sleep } = require("node:timers/promises");

const [library, host, port, pause] = process.argv.slice(2);

function connect() {
  if (library === "ioredis") return new (require("ioredis"))(Number(port), host);
  // node-redis reports each closed connection as an event, and without a listener Node.js ends the process.
  return require("redis").createClient({ url: `redis://${host}:${port}` }).on("error", () => {}).connect();
}

async function count() {
  const client = await connect();
  for (;;) {
    console.log(await client.incr(library).then(String, String));
    if (Number(pause) > 0) await sleep(Number(pause));
  }
}

count();
