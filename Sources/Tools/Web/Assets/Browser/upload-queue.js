// SPDX-License-Identifier: Apache-2.0

/** Looks for conflicts, checks the total size, runs a few uploads at a time, and counts them. Sends the event `change`. */
class UploadQueue extends EventTarget {
  static #runningMax = 3;
  static #checkedAtOnce = 50;

  // Each unfinished item is in one of these sets.
  /** @type {Set<UploadItem>} */
  #unchecked = new Set();
  /** @type {Set<UploadItem>} */
  #unmeasured = new Set();
  /** @type {Set<UploadItem>} */
  #ready = new Set();
  /**
   * These lacked space beside other uploads, and get another attempt alone.
   * @type {Set<UploadItem>}
   */
  #crowdedOut = new Set();
  /** @type {Set<UploadItem>} */
  running = new Set();
  /** @type {Set<UploadItem>} */
  conflicts = new Set();
  /** @type {Set<UploadItem>} */
  failed = new Set();
  #busyStages = [this.#unchecked, this.#unmeasured, this.#ready, this.#crowdedOut, this.running];
  #stages = [...this.#busyStages, this.conflicts, this.failed];
  #isRetrying = false;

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
    return this.#reading.size > 0 || this.#busyStages.some((stage) => stage.size > 0);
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
      if (!other.needsChoice && this.conflicts.delete(other)) this.#unmeasured.add(other);
    }
    this.#advance();
  }

  retryFailed() {
    // The user may have removed the folders to make room.
    for (const { batch } of this.failed) batch.madeFolders.clear();
    for (const item of this.failed) (item.existing === undefined ? this.#unchecked : this.#unmeasured).add(item);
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
    if (!this.#checker && this.#reading.size === 0 && this.#unmeasured.size > 0) this.#measure();
    if (this.running.size === 0) this.#isRetrying = this.#ready.size === 0;
    const waiting = this.#isRetrying ? this.#crowdedOut : this.#ready;
    for (const item of waiting) {
      if (this.running.size === (this.#isRetrying ? 1 : UploadQueue.#runningMax)) break;
      waiting.delete(item);
      this.running.add(item);
      for (const one of this.running) one.hadCompetition = this.running.size > 1;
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
        if (this.#unchecked.delete(item)) (item.needsChoice ? this.conflicts : this.#unmeasured).add(item);
      }
    } catch (error) {
      for (const item of items) if (this.#unchecked.delete(item)) this.#fail(item, error);
    }
    this.#checker = undefined;
    this.#advance();
  }

  /** Refuses files that cannot fit a quota together. Each of them would displace trash, and some would still fail. */
  async #measure() {
    const items = [...this.#unmeasured];
    /** @type {Map<string, number>} */
    const sizes = new Map();
    // Other uploads may still replace their files with smaller ones.
    for (const item of this.items) if (item.mayReplace) sizes.set(item.plannedPath, 0);
    const files = items.filter((item) => item.content instanceof File && !item.isSkipped);
    for (const item of files) sizes.set(item.plannedPath, item.size);
    this.#checker = new UploadClient();
    const refusal = await this.#checker.checkTotal(items[0].batch.directory, sizes);
    for (const item of items.filter((one) => this.#unmeasured.delete(one))) {
      if (refusal && !item.isSkipped) this.#fail(item, refusal);
      else this.#ready.add(item);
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
      const lacksSpace = UploadError.has(error, 507);
      const mayFitAlone = lacksSpace && item.hadCompetition;
      if (mayFitAlone || (lacksSpace && this.#crowdedOut.size > 0)) await item.transfer?.rewind(item.client);
      if (!this.running.delete(item)) return;
      if (mayFitAlone) this.#crowdedOut.add(item);
      else this.#fail(item, error);
    }
    this.#advance();
  }

  /**
   * @param {UploadItem} item
   * @param {unknown} error
   */
  #fail(item, error) {
    item.failure = error instanceof Error ? error : new Error(String(error));
    this.failed.add(item);
  }
}
