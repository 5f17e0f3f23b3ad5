// Tracks the code of a run that was told to stop and is still executing.

export class Lingering {
  private readonly work = new Set<Promise<unknown>>();
  private next?: () => void;

  constructor(private readonly changed: () => void) {}

  get any(): boolean {
    return this.work.size > 0;
  }

  add(promise: Promise<unknown>): void {
    const remove = () => {
      if (!this.work.delete(promise) || this.any) return;
      const next = this.next ?? this.changed;
      this.next = undefined;
      next();
    };
    this.work.add(promise);
    promise.then(remove, remove);
  }

  forget(): void {
    this.work.clear();
  }

  whenOver(next: () => void): void {
    if (this.any) this.next = next;
    else next();
  }
}
