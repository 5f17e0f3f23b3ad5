// The progress that steps and plain jobs save for their next attempt.
import { parse, stringify } from "../values/json.js";

export const PLAIN_JOB = "$task";

export class Progress {
  private texts = new Map<string, string>();
  readonly unsent = new Map<string, unknown>();
  private readonly waiting: ((durable: boolean) => void)[] = [];
  /** How many of them the outstanding commit covers. */
  private committing = 0;

  load(saved: Record<string, unknown> = {}): void {
    this.texts = new Map(Object.entries(saved).map(([step, value]) => [step, stringify(value)]));
  }

  get(step: string): unknown {
    const text = this.texts.get(step);
    return text === undefined ? undefined : parse(text);
  }

  /** Resolves with true once the value is durable, or with false if the invocation ends first. */
  add(step: string, text: string): Promise<boolean> {
    this.texts.set(step, text);
    this.unsent.set(step, parse(text));
    return new Promise((resolve) => this.waiting.push(resolve));
  }

  take(): Record<string, unknown> {
    const taken = Object.fromEntries(this.unsent);
    this.unsent.clear();
    this.committing = this.waiting.length;
    return taken;
  }

  settle(durable: boolean): void {
    if (!durable) this.take();
    for (const resolve of this.waiting.splice(0, this.committing)) resolve(durable);
    this.committing = 0;
  }
}
