// Commands of redis 8.2 and later as node-redis sends them and reads their replies: commands.js PORT RESP.
"use strict";

const assert = require("node:assert/strict");
const { createClient } = require("redis");

const [port, RESP] = process.argv.slice(2).map(Number);

/** What each call answers. A call is the name of a method and its arguments.
 * @type {[string, any[], unknown][]} */
const CALLS = [
  ["arSet", ["array", 0, ["login", "click"]], 2],
  ["arMSet", ["array", { 5: "7", 100: "2.5" }], 2],
  ["arGet", ["array", 1], "click"],
  ["arGet", ["array", 2], null],
  ["arMGet", ["array", [0, 3, 5]], ["login", null, "7"]],
  ["arGetRange", ["array", 2, 0], [null, "click", "login"]],
  ["arScan", ["array", 0, 100, { LIMIT: 1 }], [{ index: 0, value: "login" }]],
  ["arGrep", ["array", "-", "+", [["MATCH", "LOG"]], { NOCASE: true }], [0]],
  ["arGrepWithValues", ["array", "-", "+", [["GLOB", "c*"]]], [{ index: 1, value: "click" }]],
  ["arOp", ["array", 0, 100, "SUM"], "9.5"],
  ["arOp", ["array", 0, 100, "MATCH", 7], 1],
  ["arLen", ["array"], 101],
  ["arCount", ["array"], 4],
  ["arDel", ["array", [0, 1]], 2],
  ["arDelRange", ["array", [[0, 50]]], 1],
  ["arInsert", ["log", ["a", "b"]], 1],
  ["arNext", ["log"], 2],
  ["arSeek", ["log", 10], 1],
  ["arRing", ["ring", 3, ["a", "b", "c", "d"]], 0],
  ["arLastItems", ["ring", 2, { REV: true }], ["d", "c"]],
  ["set", ["text", "10"], "OK"],
  ["blessSet", ["text", "NO-EVICT"], 1],
  ["blessGet", ["text"], ["NO-EVICT"]],
  ["blessScan", ["0", "NO-EVICT"], { cursor: "0", keys: ["text"] }],
  ["blessClear", ["text", "NO-EVICT"], 1],
  ["increx", ["text", { by: 5, upperBound: 12, saturate: true }], [12, 2]],
  ["digest", ["none"], null],
  ["delEx", ["text", { condition: "IFEQ", matchValue: "11" }], 0],
  ["delEx", ["text", { condition: "IFEQ", matchValue: "12" }], 1],
  ["rPush", ["list", ["a", "b", "c"]], 3],
  ["lMoveM", ["list", "other", "LEFT", "RIGHT", { COUNT: 2, ORDER: "BULK" }], ["a", "b"]],
  ["sAddEx", ["set", ["a", "b"], { expiration: { type: "EX", value: 100 } }], 1],
  ["sPersist", ["set", ["a", "none"]], [1, -2]],
  ["sTTL", ["set", ["a"]], [-1]],
  ["sUnionCard", [["set", "none"]], 2],
  ["sDiffCard", [["set", "none"]], 2],
  ["zAdd", ["scores", [{ score: 1, value: "a" }, { score: 2.5, value: "b" }]], 2],
  ["zMove", ["scores", "best", "MAX"], [{ value: "b", score: 2.5 }]],
  ["zMoveMember", ["scores", "best", "a"], [{ value: "a", score: 1 }]],
  ["hImportPrepare", ["people", ["name", "age"]], "OK"],
  ["hImportSet", ["ann", "people", ["Ann", "33"]], "OK"],
  ["hGet", ["ann", "age"], "33"],
  ["hImportDiscardAll", [], 1],
  ["xAdd", ["events", "1-1", { f: "v" }], "1-1"],
  ["xCfgSet", ["events", { IDMP_DURATION: 300 }], "OK"],
  ["xGroupCreate", ["events", "group", "0"], "OK"],
  ["xNack", ["events", "group", "FAIL", "1-1", { FORCE: true }], 1],
  ["xDelEx", ["events", "1-1"], [1]],
  ["xAdd", ["jobs", "9999999999999-1", { f: "a" }], "9999999999999-1"],
  ["xAdd", ["jobs", "*", { f: "b" }, { IDMP: { pid: "p", iid: "one" } }], "9999999999999-2"],
  ["xAdd", ["jobs", "*", { f: "c" }, { IDMP: { pid: "p", iid: "one" } }], "9999999999999-2"],
  ["xAdd", ["jobs", "*", { f: "d" }, { IDMPAUTO: { pid: "p" } }], "9999999999999-3"],
  ["xAdd", ["jobs", "*", { f: "d" }, { IDMPAUTO: { pid: "p" } }], "9999999999999-3"],
  ["xGroupCreate", ["jobs", "group", "0"], "OK"],
  [
    "xReadGroup",
    ["group", "ann", { key: "jobs", id: ">" }, { CLAIM: 1000, MAXCOUNT: 1, MAXSIZE: 1000 }],
    [{ name: "jobs", messages: [{ id: "9999999999999-1", message: { f: "a" }, millisElapsedFromDelivery: 0, deliveriesCounter: 0 }] }],
  ],
  ["xAckDel", ["jobs", "group", "9999999999999-1", "ACKED"], [1]],
  ["mSetEx", [{ x: "abc", y: "b" }, { expiration: { type: "EX", value: 100 } }], 1],
  ["digest", ["x"], "78af5f94892f3950"],
  ["set", ["x", "c", { condition: "IFDNE", matchValue: "78af5f94892f3950" }], null],
  ["set", ["x", "c", { condition: "IFDEQ", matchValue: "78af5f94892f3950" }], "OK"],
  ["bitOp", ["DIFF1", "bits", ["x", "y"]], 1],
  ["bitOp", ["ANDOR", "bits", ["x", "y"]], 1],
  ["bitOp", ["ONE", "bits", ["x", "y"]], 1],
  ["bitOp", ["DIFF", "bits", ["x", "y"]], 1],
  ["get", ["bits"], "\x01"],
  ["blMoveM", ["other", "list", "LEFT", "RIGHT", 1, { COUNT: 2, ORDER: "BULK" }], ["a", "b"]],
  ["bzMove", ["best", "scores", "MIN", 1], [{ value: "a", score: 1 }]],
  ["zUnionWithScores", [["best", "best"], { AGGREGATE: "COUNT" }], [{ value: "b", score: 2 }]],
  ["sExpire", ["set", "a", 100, "NX"], [1]],
  ["spExpire", ["set", "a", 1000, "GT"], [0]],
  ["sExpireAt", ["set", "a", 4000000000], [1]],
  ["spExpireTime", ["set", "a"], [4000000000000]],
  ["spExpireAt", ["set", "a", 5000000000000], [1]],
  ["sExpireTime", ["set", "a"], [5000000000]],
  ["spTTL", ["set", "none"], [-2]],
  ["hotkeysStart", [{ METRICS: { count: 1, NET: true } }], "OK"],
  ["get", ["x"], "c"],
  ["hotkeysStop", [], "OK"],
];

async function main() {
  /** @type {any} */
  const client = createClient({ url: `redis://127.0.0.1:${port}`, RESP: RESP === 3 ? 3 : 2 });
  client.on("error", () => {});
  await client.connect();
  for (const [method, words, expected] of CALLS) {
    const call = `${method} ${JSON.stringify(words)}`;
    assert.equal(typeof client[method], "function", `there is no ${method}`);
    const reply = await client[method](...words);
    // Objects of maps have no prototype.
    assert.deepEqual(JSON.parse(JSON.stringify(reply)), expected, call);
  }
  const info = await client.arInfo("log");
  assert.equal((info instanceof Map ? Object.fromEntries(info) : info).len, 2);
  assert.equal((await client.hotkeysGet()).byNetBytes[0].key, "x");
  assert.equal(await client.hotkeysReset(), "OK");
  assert.deepEqual((await client.incrExByFloat("rate", 2.5, { upperBound: 1.5, saturate: true })).map(Number), [1.5, 1.5]);
  await client.close();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
