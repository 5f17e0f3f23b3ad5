// Mutates valid batches with a seeded generator. A decoder must return or throw a RangeError.
import assert from "node:assert/strict";
import { DECODERS } from "./node_modules/holdfast-sdk/dist/codecs.js";

const samples = [
  [DECODERS.LZ4, "04224d18604082" + "07000000" + "2461620200" + "1063" + "00000000"],
  [DECODERS.Snappy, "0b" + "046162" + "1102" + "0063"],
  [DECODERS.Snappy, "82534e4150505900" + "0000000100000001" + "00000009" + "0b" + "046162" + "1e0200" + "0063"],
];
let seed = 1;
const below = (limit) => (seed = (seed * 48271) % 2147483647) % limit;

for (const [decode, hex] of samples) {
  assert.equal(String(decode(Buffer.from(hex, "hex"))), "abababababc");
  for (let round = 0; round < 2000; round++) {
    const bytes = Buffer.from(hex, "hex");
    for (let left = 1 + below(3); left; left--) bytes[below(bytes.length)] = below(256);
    try {
      decode(bytes.subarray(0, bytes.length - below(3)));
    } catch (error) {
      assert.ok(error instanceof RangeError, error);
    }
  }
}
