// Decompression for the codecs that KafkaJS lacks. Its table is global, so an application's own codecs are kept.
import zlib from "node:zlib";
import kafkajs from "kafkajs";

const MAX_BATCH_BYTES = 256 << 20;
const LZ4_MAGIC = 0x184d2204;
const XERIAL_MAGIC = Buffer.from("\x82SNAPPY\0", "latin1");
const XERIAL_HEADER_BYTES = 16;

/** Reading the batch again cannot help. */
export class Undecodable extends kafkajs.KafkaJSNonRetriableError {}

/** A growing buffer that LZ4 and Snappy both fill with literals and back references. */
class Output {
  private bytes = Buffer.alloc(1 << 16);
  private length = 0;

  private reserve(count: number): void {
    const needed = this.length + count;
    if (needed > MAX_BATCH_BYTES) throw new RangeError(`it exceeds ${MAX_BATCH_BYTES} bytes`);
    if (needed > this.bytes.length) this.bytes = Buffer.concat([this.bytes], Math.min(needed * 2, MAX_BATCH_BYTES));
  }

  append(literal: Buffer): void {
    this.reserve(literal.length);
    this.length += literal.copy(this.bytes, this.length);
  }

  /** The source may overlap the destination. */
  repeat(distance: number, count: number): void {
    if (distance < 1 || distance > this.length) throw new RangeError("a back reference is out of range");
    this.reserve(count);
    for (const end = this.length + count; this.length < end; this.length++)
      this.bytes[this.length] = this.bytes[this.length - distance]!;
  }

  result(): Buffer {
    return this.bytes.subarray(0, this.length);
  }
}

class Input {
  private at = 0;

  constructor(private readonly bytes: Buffer) {}

  get ended(): boolean {
    return this.at === this.bytes.length;
  }

  take(count: number): Buffer {
    if (this.at + count > this.bytes.length) throw new RangeError("it is truncated");
    return this.bytes.subarray(this.at, (this.at += count));
  }

  /** Little-endian and unsigned. */
  integer(size = 1): number {
    return this.bytes.readUIntLE((this.at += size) - size, size);
  }
}

function lz4Block(input: Input, output: Output): void {
  function length(nibble: number): number {
    let total = nibble;
    for (let more = nibble === 15 ? 255 : 0; more === 255; total += more) more = input.integer();
    return total;
  }
  while (!input.ended) {
    const token = input.integer();
    output.append(input.take(length(token >> 4)));
    if (!input.ended) output.repeat(input.integer(2), length(token & 15) + 4);
  }
}

/** Checksums are skipped, because the broker has verified the batch. */
function lz4(bytes: Buffer): Buffer {
  const [input, output] = [new Input(bytes), new Output()];
  while (!input.ended) {
    if (input.integer(4) !== LZ4_MAGIC) throw new RangeError("it is not an LZ4 frame");
    const flags = input.integer();
    input.take(2 + (flags & 0x08 ? 8 : 0) + (flags & 0x01 ? 4 : 0)); // the rest of the descriptor
    for (let header; (header = input.integer(4)); input.take(flags & 0x10 ? 4 : 0)) {
      const block = input.take(header & 0x7fffffff);
      if (header >>> 31) output.append(block);
      else lz4Block(new Input(block), output);
    }
    input.take(flags & 0x04 ? 4 : 0);
  }
  return output.result();
}

function snappyBlock(input: Input, output: Output): void {
  while (input.integer() & 0x80); // the uncompressed length
  while (!input.ended) {
    const tag = input.integer();
    const [kind, high] = [tag & 3, tag >> 2];
    if (kind === 0) output.append(input.take((high < 60 ? high : input.integer(high - 59)) + 1));
    else if (kind === 1) output.repeat((tag >> 5) * 256 + input.integer(), (high & 7) + 4);
    else output.repeat(input.integer(kind === 2 ? 2 : 4), high + 1);
  }
}

/** librdkafka writes one block. Java writes a header and then blocks with their sizes. */
function snappy(bytes: Buffer): Buffer {
  const [input, output] = [new Input(bytes), new Output()];
  if (bytes.subarray(0, XERIAL_MAGIC.length).equals(XERIAL_MAGIC)) input.take(XERIAL_HEADER_BYTES);
  else snappyBlock(input, output);
  while (!input.ended) snappyBlock(new Input(input.take(input.take(4).readUInt32BE())), output);
  return output.result();
}

function zstd(bytes: Buffer): Buffer {
  const { zstdDecompressSync } = zlib as { zstdDecompressSync?: (bytes: Buffer, options: object) => Buffer };
  if (!zstdDecompressSync) throw new Error("use Node.js 22.15 or later, or add a codec to KafkaJS's CompressionCodecs");
  return zstdDecompressSync(bytes, { maxOutputLength: MAX_BATCH_BYTES });
}

export const DECODERS = { LZ4: lz4, Snappy: snappy, ZSTD: zstd };

export function addCodecs(): void {
  for (const [name, decode] of Object.entries(DECODERS)) {
    const type = kafkajs.CompressionTypes[name as keyof typeof DECODERS];
    try {
      kafkajs.CompressionCodecs[type]();
    } catch (missing) {
      kafkajs.CompressionCodecs[type] = () => ({
        compress: () => Promise.reject(missing),
        async decompress(bytes: Buffer) {
          try {
            return decode(bytes);
          } catch (error) {
            throw new Undecodable(`cannot read a batch compressed with ${name}: ${(error as Error).message}`);
          }
        },
      });
    }
  }
}
