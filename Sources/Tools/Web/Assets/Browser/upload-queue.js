// SPDX-License-Identifier: Apache-2.0

/** Looks for conflicts, runs a few uploads at a time, and counts them. Sends the event `change`. */
class UploadQueue extends EventTarget {
  static #runningMax = 3;
  static #checkedAtOnce = 50;

  // Each unfinished item is in one of these sets.
  /** @type {Set<UploadItem>} */
  #unchecked = new Set();
  /** @type {Set<UploadItem>} */
  #ready = new Set();
  /** @type {Set<UploadItem>} */
  running = new Set();
  /** @type {Set<UploadItem>} */
  conflicts = new Set();
  /** @type {Set<UploadItem>} */
  failed = new Set();
  #stages = [this.#unchecked, this.#ready, this.running, this.conflicts, this.failed];

  /**
   * The batches whose folders are still being read.
   * @type {Set<UploadBatch>}
   */
  #reading = new Set();
  /** @type {UploadClient | undefined} */
  #checker;
  /** Counts since the queue was last empty. */
  totals = UploadQueue.#noTotals();

  static #noTotals() {
    return { count: 0, stored: 0, skipped: 0, cancelled: 0, byteCount: 0, storedByteCount: 0 };
  }

  get items() {
    return this.#stages.flatMap((stage) => [...stage]);
  }

  get isBusy() {
    return this.#reading.size + this.#unchecked.size + this.#ready.size + this.running.size > 0;
  }

  get isEmpty() {
    return !this.isBusy && this.conflicts.size + this.failed.size === 0;
  }

  get outage() {
    return [...this.running].map((item) => item.client.outage).find(Boolean) ?? this.#checker?.outage ?? "";
  }

  get sentByteCount() {
    const sent = [...this.running].map((item) => item.transfer?.sentByteCount ?? 0);
    return sent.reduce((sum, count) => sum + count, this.totals.storedByteCount);
  }

  /**
   * @param {UploadBatch} batch
   * @param {Iterable<UploadItem> | AsyncIterable<UploadItem>} items
   */
  async add(batch, items) {
    if (this.isEmpty) this.totals = UploadQueue.#noTotals();
    this.#reading.add(batch);
    this.#advance();
    for await (const item of items) {
      if (batch.isCancelled) break;
      this.#unchecked.add(item);
      this.totals.count += 1;
      this.totals.byteCount += item.size;
      if (this.#unchecked.size === UploadQueue.#checkedAtOnce) this.#advance();
    }
    this.#reading.delete(batch);
    this.#advance();
  }

  /**
   * @param {UploadItem} item
   * @param {ConflictChoice} choice
   * @param {boolean} isForAll Also covers conflicts that are not found yet, but no files that are chosen later.
   */
  choose(item, choice, isForAll) {
    item.choice = choice;
    if (isForAll) for (const { batch } of this.items) batch.choice ??= choice;
    for (const other of this.conflicts) {
      if (isForAll) other.choice = choice;
      if (!other.needsChoice && this.conflicts.delete(other)) this.#ready.add(other);
    }
    this.#advance();
  }

  retryFailed() {
    // The user may have removed the folders to make room.
    for (const { batch } of this.failed) batch.madeFolders.clear();
    for (const item of this.failed) (item.transfer ? this.#ready : this.#unchecked).add(item);
    this.failed.clear();
    this.#advance();
  }

  cancelAll() {
    for (const batch of this.#reading) batch.isCancelled = true;
    this.#checker?.abort();
    this.cancel(this.items);
  }

  /** @param {UploadItem[]} items */
  cancel(items) {
    for (const item of items) if (this.#stages.some((stage) => stage.delete(item))) this.#discard(item);
    this.#advance();
  }

  /** @param {UploadItem} item */
  async #discard(item) {
    const totals = this.totals;
    item.client.abort();
    totals.byteCount -= item.size;
    totals.cancelled += 1;
    if (!(await item.transfer?.discard(new UploadClient()))) return;
    totals.cancelled -= 1;
    totals.stored += 1;
    this.#advance();
  }

  #advance() {
    if (!this.#checker && this.#unchecked.size > 0) this.#check();
    for (const item of this.#ready) {
      if (this.running.size === UploadQueue.#runningMax) break;
      this.#ready.delete(item);
      this.running.add(item);
      this.#run(item);
    }
    this.dispatchEvent(new Event("change"));
  }

  async #check() {
    const items = [...this.#unchecked].slice(0, UploadQueue.#checkedAtOnce);
    this.#checker = new UploadClient();
    try {
      const found = await this.#checker.describe(items.map((item) => item.path));
      for (const [index, item] of items.entries()) {
        item.existing = found[index];
        if (this.#unchecked.delete(item)) (item.needsChoice ? this.conflicts : this.#ready).add(item);
      }
    } catch (error) {
      for (const item of items) if (this.#unchecked.delete(item)) this.#fail(item, error);
    }
    this.#checker = undefined;
    this.#advance();
  }

  /** @param {UploadItem} item */
  async #run(item) {
    try {
      const outcome = await item.run();
      if (!this.running.delete(item)) return;
      if (outcome === "conflict") this.conflicts.add(item);
      else this.totals[outcome] += 1;
      if (outcome === "stored") this.totals.storedByteCount += item.size;
      if (outcome === "skipped") this.totals.byteCount -= item.size;
    } catch (error) {
      if (this.running.delete(item)) this.#fail(item, error);
    }
    this.#advance();
  }

  /**
   * @param {UploadItem} item
   * @param {unknown} error
   */
  #fail(item, error) {
    item.failure = error instanceof Error ? error.message : String(error);
    item.trash = error instanceof UploadError ? error.trash : null;
    this.failed.add(item);
  }
}
