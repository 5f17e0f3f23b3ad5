// The records that a pass has read last, so that a later wait need not read them again.
import type { Message, Offsets } from "../kafka/reader.js";

const MAX_BYTES = 32 << 20;
const RECORD_BYTES = 500; // beside its value

/** Has every record from `floor` to the position of the pass. The floor rises as the oldest records are dropped. */
export class Recent {
  readonly floor: Offsets;
  private readonly all = new Set<Message>();
  /** Stays just behind the dropped records. A new iterator would have to skip them all. */
  private readonly oldest = this.all.values();
  private readonly byKey = new Map<string, Message[]>();
  private bytes = 0;

  constructor(floor: Offsets) {
    this.floor = new Map(floor);
  }

  covers(start: Offsets): boolean {
    return this.floor.entries().every(([partition, offset]) => (start.get(partition) ?? 0n) >= offset);
  }

  of(key: string): readonly Message[] {
    return this.byKey.get(key) ?? [];
  }

  add(read: Message): void {
    const message = { ...read, value: Buffer.from(read.value) }; // the original keeps its whole fetch alive
    this.all.add(message);
    const ofKey = this.byKey.get(message.key);
    if (ofKey) ofKey.push(message);
    else this.byKey.set(message.key, [message]);
    this.bytes += message.value.length + RECORD_BYTES;
    while (this.bytes > MAX_BYTES) this.drop(this.oldest.next().value!);
  }

  private drop(message: Message): void {
    this.all.delete(message);
    this.bytes -= message.value.length + RECORD_BYTES;
    const ofKey = this.byKey.get(message.key)!;
    ofKey.shift();
    if (!ofKey.length) this.byKey.delete(message.key);
    this.floor.set(message.partition, message.offset + 1n);
  }
}
