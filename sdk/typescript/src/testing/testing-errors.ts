// Notices an error that a pod would keep retrying, so that a test reports it instead of waiting.
const MAX_ERRORS = 20;
const MAX_REQUESTED = 1000;

/** The failed attempts since the test began to wait. */
export class Errors {
  lasting?: string;
  private readonly counts = new Map<string, number>();

  note(subject: string, failure: unknown, requested = false): void {
    const key = `${requested} ${subject}`;
    const count = (this.counts.get(key) ?? 0) + 1;
    this.counts.set(key, count);
    if (count >= (requested ? MAX_REQUESTED : MAX_ERRORS)) this.lasting = `${subject} keeps failing: ${(failure as { detail: string }).detail}`;
  }
}
