// SPDX-License-Identifier: Apache-2.0

/** @typedef {"replace" | "skip" | "both"} ConflictChoice */

/** The files that were chosen or dropped together. */
class UploadBatch {
  /**
   * The answer to all conflicts.
   * @type {ConflictChoice | undefined}
   */
  choice;
  isCancelled = false;
  /**
   * The paths of the batch's files, in one Unicode form.
   * @type {Set<string>}
   */
  #paths = new Set();
  /** @type {Set<string>} */
  madeFolders = new Set();

  /** @param {string} directory Percent-encoded. */
  constructor(directory) {
    this.directory = directory.replace(/\/$/, "");
  }

  /** @param {string[]} names */
  path(names) {
    return [this.directory, ...names.map(encodeURIComponent)].join("/");
  }

  /**
   * Returns false if another file of the batch has this path.
   * @param {string[]} names
   */
  reserve(names) {
    const path = names.join("/").normalize();
    if (this.#paths.has(path)) return false;
    this.#paths.add(path);
    return true;
  }
}

/** Stores one file or empty folder, and applies the user's choice if its name is taken. */
class UploadItem {
  static #nameByteCountMax = 255;
  static #conflictsMax = 8;

  client = new UploadClient();
  /**
   * Undefined until the server has been asked.
   * @type {ExistingFile | null | undefined}
   */
  existing;
  /** @type {ConflictChoice | undefined} */
  choice;
  /** @type {UploadTransfer | undefined} */
  transfer;
  /**
   * Items that were refused together have the same object.
   * @type {Error | undefined}
   */
  failure;
  /** Whether another upload has run during the last attempt. */
  hadCompetition = false;
  /** Whether an earlier file of the batch has the same path. Phones give many photos one name. */
  #isRepeated;
  /** Whether another file has taken the name during the upload. "Replace" for all does not cover that file. */
  #wasOvertaken = false;

  /**
   * @param {UploadBatch} batch
   * @param {string[]} folders The names below the batch's directory.
   * @param {File | null | Error} content Null for an empty folder; an error if the browser cannot read the entry.
   */
  constructor(batch, folders, content) {
    this.batch = batch;
    this.folders = folders;
    this.content = content;
    const names = content instanceof File ? [...folders, content.name] : folders;
    this.size = content instanceof File ? content.size : 0;
    this.label = names.join("/");
    this.path = batch.path(names);
    this.#isRepeated = !batch.reserve(names);
  }

  get #effectiveChoice() {
    return this.choice ?? (this.#wasOvertaken && this.batch.choice === "replace" ? undefined : this.batch.choice);
  }

  get needsChoice() {
    if (!this.existing || !(this.content instanceof File)) return false;
    const choice = this.#effectiveChoice;
    return !choice || (choice === "replace" && !this.existing.isFile);
  }

  get isSkipped() {
    return Boolean(this.existing) && this.#effectiveChoice === "skip";
  }

  get #isNumbered() {
    return this.#isRepeated || (Boolean(this.existing) && this.#effectiveChoice === "both");
  }

  get mayReplace() {
    return Boolean(this.existing) && !this.isSkipped && !this.#isNumbered;
  }

  /** The path at which the file will take space. A random name stands for a numbered one that is not chosen yet. */
  get plannedPath() {
    if (this.#isNumbered) return this.batch.path([...this.folders, crypto.randomUUID()]);
    return this.existing?.path ?? this.path;
  }

  /** @returns {Promise<"stored" | "skipped" | "conflict">} */
  async run() {
    if (this.content instanceof Error) throw this.content;
    await this.#makeFolders();
    if (!this.content) return "stored";
    for (let conflicts = 0; conflicts < UploadItem.#conflictsMax; conflicts += 1) {
      if (this.needsChoice) return "conflict";
      if (this.isSkipped) return "skipped";
      if (this.#isNumbered) {
        [this.path, this.existing, this.#isRepeated] = [await this.#freePath(this.content.name), null, false];
      }
      this.transfer ??= new UploadTransfer(this.content, this.path, this.existing ?? null);
      if (await this.#store(this.transfer)) return "stored";
      // The user has agreed to replace another version than the present one.
      if (this.choice === "replace") this.choice = undefined;
      this.#wasOvertaken = true;
    }
    throw new Error("The file with this name keeps changing.");
  }

  /**
   * Returns false if another file has taken the name meanwhile.
   * @param {UploadTransfer} transfer
   */
  async #store(transfer) {
    try {
      await transfer.run(this.client);
      return true;
    } catch (error) {
      if (!UploadError.has(error, 412)) throw error;
    }
    [this.existing] = await this.client.describe([this.path]);
    await transfer.discard(this.client);
    this.transfer = undefined;
    return transfer.hasStored(this.existing, this.client);
  }

  async #makeFolders() {
    for (let depth = 1; depth <= this.folders.length; depth += 1) {
      const path = `${this.batch.path(this.folders.slice(0, depth))}/`;
      if (!this.batch.madeFolders.has(path)) await this.client.retry(() => this.client.send("PUT", path));
      this.batch.madeFolders.add(path);
    }
  }

  /**
   * The name is chosen before the transfer, so that a retry cannot store a second copy.
   * @param {string} name
   */
  async #freePath(name) {
    for (let number = 2; ; number += 1) {
      const names = [...this.folders, UploadItem.#numbered(name, number)];
      if (!this.batch.reserve(names)) continue;
      const path = this.batch.path(names);
      if (!(await this.client.describe([path]))[0]) return path;
    }
  }

  /**
   * Turns `a.jpg` into `a (2).jpg`, and shortens it if necessary.
   * @param {string} name
   * @param {number} number
   */
  static #numbered(name, number) {
    const extension = name.slice(1).match(/(\.tar)?\.[^. ]{1,16}$/)?.[0] ?? "";
    const stem = [...name.slice(0, name.length - extension.length)];
    const joined = () => `${stem.join("")} (${number})${extension}`;
    while (new TextEncoder().encode(joined()).length > UploadItem.#nameByteCountMax) stem.pop();
    return joined();
  }
}
