// SPDX-License-Identifier: Apache-2.0

/**
 * @typedef {{ path: string, isFile: boolean, size: number, modified: number, tag: string }} ExistingFile
 * @typedef {object} UploadRequestOptions
 * @property {Record<string, string>} [headers]
 * @property {XMLHttpRequestBodyInit} [body]
 * @property {(byteCount: number) => void} [onProgress]
 * @property {number} [timeout] Milliseconds without progress.
 */

class UploadError extends Error {
  /**
   * @param {number} status 0 if the server has not answered.
   * @param {string} message
   * @param {string | null} [trash] For a full quota: the address of its trash.
   */
  constructor(status, message, trash = null) {
    super(message);
    this.status = status;
    this.trash = trash;
  }

  /**
   * @param {unknown} error
   * @param {number[]} statuses
   * @returns {error is UploadError}
   */
  static has(error, ...statuses) {
    return error instanceof UploadError && statuses.includes(error.status);
  }
}

/** Sends requests to the server's upload routes, and retries them during an outage. Paths are percent-encoded. */
class UploadClient {
  static #stallTimeoutMax = 60_000;
  static #retryDelayMax = 4_000;

  /** Describes the outage; empty if there is none. */
  outage = "";
  /** A lost network often causes no error. The timeout grows, because a slow link looks the same. */
  #stallTimeout = 15_000;
  #ending = new AbortController();

  abort() {
    this.#ending.abort();
  }

  /**
   * Repeats an operation until it succeeds, is refused, or is aborted.
   * @template Result
   * @param {() => Promise<Result>} operation
   */
  async retry(operation) {
    for (let delay = 250; ; delay = Math.min(2 * delay, UploadClient.#retryDelayMax)) {
      try {
        const result = await operation();
        this.outage = "";
        return result;
      } catch (error) {
        if (!UploadError.has(error, 0, 408, 429, 502, 503, 504)) throw error;
        this.outage = error.message;
        await sleep(delay);
      }
    }
  }

  /**
   * Sends one request, and returns its JSON.
   * @param {string} method
   * @param {string} target
   * @param {UploadRequestOptions} [options]
   */
  async send(method, target, { headers = {}, body, onProgress, timeout } = {}) {
    const signal = this.#ending.signal;
    signal.throwIfAborted();
    const request = new XMLHttpRequest();
    const abort = () => request.abort();
    const giveUp = () => {
      if (!timeout) this.#stallTimeout = Math.min(1.5 * this.#stallTimeout, UploadClient.#stallTimeoutMax);
      abort();
    };
    let timer = setTimeout(giveUp, timeout ?? this.#stallTimeout);
    request.upload.onprogress = (event) => {
      clearTimeout(timer);
      timer = setTimeout(giveUp, timeout ?? this.#stallTimeout);
      onProgress?.(event.loaded);
    };
    request.open(method, `/upload${target}`);
    for (const [name, value] of Object.entries(headers)) request.setRequestHeader(name, value);
    signal.addEventListener("abort", abort);
    await new Promise((resolve) => {
      request.onloadend = resolve;
      request.send(body);
    });
    clearTimeout(timer);
    signal.removeEventListener("abort", abort);
    signal.throwIfAborted();
    return UploadClient.#parse(request);
  }

  /** @param {XMLHttpRequest} request */
  static #parse(request) {
    const { status, responseText } = request;
    const type = request.getResponseHeader("Content-Type") ?? "";
    if (status === 200 && type.startsWith("application/json")) return JSON.parse(responseText);
    if (status < 400) throw new UploadError(0, "The server does not answer.");
    const trash = request.getResponseHeader("Blocktree-Trash");
    if (type.startsWith("text/plain")) throw new UploadError(status, responseText.trim(), trash);
    if (status === 403) throw new UploadError(status, "You are not logged in. Log in on another tab, and try again.");
    throw new UploadError(status, `The server answered with status ${status}.`);
  }

  /**
   * @param {string[]} paths
   * @returns {Promise<(ExistingFile | null)[]>}
   */
  describe(paths) {
    const body = new URLSearchParams(paths.map((path) => ["place", path]));
    return this.retry(() => this.send("POST", "/", { body }));
  }

  /**
   * Returns the refusal of a quota that the files cannot fit together. Null if they may fit, or that is unknown.
   * @param {string} directory
   * @param {Map<string, number>} sizes By path.
   */
  async checkTotal(directory, sizes) {
    const options = { body: JSON.stringify(Object.fromEntries(sizes)), timeout: UploadClient.#stallTimeoutMax };
    try {
      await this.send("POST", `${directory}/?total`, options);
    } catch (error) {
      if (UploadError.has(error, 507)) return error;
    }
    return null;
  }
}
