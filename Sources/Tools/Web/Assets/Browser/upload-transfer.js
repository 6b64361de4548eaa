// SPDX-License-Identifier: Apache-2.0

/** @typedef {{ isStored: boolean, offset: number, token: string, tokenOffset: number }} UploadProgress */

/** Sends one file to one name, and continues at the server's position after an interruption. */
class UploadTransfer {
  /** @type {UploadProgress} */
  static #start = { isStored: false, offset: 0, token: "", tokenOffset: 0 };
  static #restartsMax = 3;
  /** The server tells its position at once. */
  static #resumeTimeout = 8_000;

  sentByteCount = 0;
  #source;
  #path;
  #headers;
  #id = "";
  #progress = UploadTransfer.#start;
  #isPositionKnown = true;
  /** Set with the last byte, even if that request is refused: the browser may have sent it twice. */
  #mayBeStored = false;

  /**
   * @param {File} file
   * @param {string} path
   * @param {ExistingFile | null} replaced
   */
  constructor(file, path, replaced) {
    this.#source = new UploadSource(file);
    this.#path = path;
    this.#headers = {
      "X-OC-Mtime": (file.lastModified / 1000).toFixed(3),
      [replaced ? "If-Match" : "If-None-Match"]: replaced?.tag ?? "*",
    };
  }

  /**
   * Returns when the file is stored. After a refusal, a further call continues at the checkpoint.
   * @param {UploadClient} client
   */
  async run(client) {
    for (let restarts = 0; ; restarts += 1) {
      // The server remembers a refusal under the former id.
      this.#id = crypto.randomUUID();
      try {
        while (!this.#progress.isStored) await client.retry(() => this.#sendPiece(client));
        return;
      } catch (error) {
        if (!UploadError.has(error, 410) || restarts === UploadTransfer.#restartsMax) throw error;
        await this.rewind(client);
      }
    }
  }

  /**
   * Frees the space of the stored pieces. The next run begins at the first byte.
   * @param {UploadClient} client
   */
  async rewind(client) {
    await this.discard(client);
    [this.#progress, this.sentByteCount] = [UploadTransfer.#start, 0];
  }

  /** @param {UploadClient} client */
  async #sendPiece(client) {
    const headers = this.#headers;
    if (!this.#isPositionKnown) {
      const options = { headers, body: this.#progress.token, timeout: UploadTransfer.#resumeTimeout };
      this.#progress = await client.send("POST", this.#target(this.#progress.tokenOffset), options);
      if (this.#progress.isStored) return;
      client.outage = "";
    }
    const offset = this.#progress.offset;
    const body = await this.#source.read(offset);
    this.#mayBeStored ||= offset + body.size === this.#source.file.size;
    /** @param {number} byteCount */
    const onProgress = (byteCount) => {
      this.sentByteCount = offset + byteCount;
    };
    try {
      this.#progress = await client.send("PUT", this.#target(offset), { headers, body, onProgress });
      this.#isPositionKnown = true;
    } catch (error) {
      this.#isPositionKnown = false;
      throw error;
    }
  }

  /**
   * Whether the file at the name is this transfer's own, whose last answer was lost.
   * @param {ExistingFile | null} existing
   * @param {UploadClient} client
   */
  async hasStored(existing, client) {
    if (!this.#mayBeStored || !existing?.isFile || existing.size !== this.#source.file.size) return false;
    const headers = { "If-Match": existing.tag };
    try {
      for (const [offset, digest] of this.#source.digests) {
        const target = `${this.#path}?offset=${offset}&size=${UploadSource.pieceSize}`;
        if ((await client.retry(() => client.send("GET", target, { headers }))).sha256 !== digest) return false;
      }
      return true;
    } catch (error) {
      if (error instanceof UploadError) return false;
      throw error;
    }
  }

  /**
   * Deletes the stored pieces. If that is refused, they expire.
   * @param {UploadClient} client
   * @returns {Promise<boolean>} Whether the file was stored already.
   */
  async discard(client) {
    const options = { headers: this.#headers, body: this.#progress.token };
    const answer = client.retry(() => client.send("DELETE", this.#target(this.#progress.tokenOffset), options));
    return (await answer.catch(() => null))?.isStored === true;
  }

  /** Deletes the stored pieces, with a request that outlives the page. */
  abandon() {
    const options = { method: "DELETE", headers: this.#headers, body: this.#progress.token, keepalive: true };
    fetch(`/upload${this.#target(this.#progress.tokenOffset)}`, options).catch(() => null);
  }

  /** @param {number} offset */
  #target(offset) {
    return `${this.#path}?id=${this.#id}&size=${this.#source.file.size}&offset=${offset}`;
  }
}
