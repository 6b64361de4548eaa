// SPDX-License-Identifier: Apache-2.0

/** Shows an upload queue: one question at a time, the running and failed files, and the total. */
class UploadPanel {
  static #failedShownMax = 20;
  static #updateInterval = 200;

  #queue;
  #list;
  /**
   * Rows stay in place between updates, so that their buttons keep the focus and get their clicks.
   * @type {Record<"conflict" | "running" | "failed", Map<UploadItem, HTMLLIElement>>}
   */
  #rows = { conflict: new Map(), running: new Map(), failed: new Map() };
  #total = make("li", "", { class: "total", "aria-live": "off" });
  #totalText = make("span");
  #totalBar = make("progress", "", { "aria-label": "All uploads" });
  #retry = UploadPanel.#button("Try again", "retry", () => this.#queue.retryFailed());
  #status = make("p", "", { id: "upload-status", role: "status" });
  #timer = 0;

  /**
   * @param {UploadQueue} queue
   * @param {HTMLElement} list
   */
  constructor(queue, list) {
    this.#queue = queue;
    this.#list = list;
    const cancel = UploadPanel.#button("Cancel all", "cancel", () => queue.cancelAll());
    this.#total.append(this.#totalText, this.#retry, cancel, this.#totalBar);
    list.after(this.#status);
  }

  update() {
    const queue = this.#queue;
    if (queue.isEmpty) this.#total.remove();
    else if (!this.#total.isConnected) this.#list.append(this.#total);
    const [conflict] = queue.conflicts;
    this.#show("conflict", conflict ? [conflict] : [], (item) => this.#question(item));
    // Files that were refused together share a row.
    const failed = [...queue.failed].filter((item, index, all) => item.failure !== all[index - 1]?.failure);
    this.#show("failed", failed.slice(0, UploadPanel.#failedShownMax), (item) => this.#failure(item));
    this.#show("running", [...queue.running], (item) => [
      make("progress", "", { max: item.size || 1, "aria-label": item.label }),
      UploadPanel.#button("Cancel", "cancel", () => queue.cancel([item])),
    ]);
    for (const [item, row] of this.#rows.running) {
      row.querySelector("progress")?.setAttribute("value", String(item.transfer?.sentByteCount ?? 0));
    }
    this.#updateTotal();
    clearTimeout(this.#timer);
    if (queue.isBusy) this.#timer = setTimeout(() => this.update(), UploadPanel.#updateInterval);
  }

  #updateTotal() {
    const { totals, sentByteCount, failed, conflicts, outage, isEmpty } = this.#queue;
    const others = {
      skipped: totals.skipped,
      cancelled: totals.cancelled,
      failed: failed.size,
      "to decide": conflicts.size,
    };
    const counts = [
      `${totals.stored} of ${totals.count} uploaded`,
      ...Object.entries(others).flatMap(([word, count]) => (count > 0 ? [`${count} ${word}`] : [])),
    ].join(", ");
    this.#totalText.textContent = `${counts}\n${UploadPanel.#size(sentByteCount)} of ${UploadPanel.#size(totals.byteCount)}`;
    this.#totalBar.value = sentByteCount / (totals.byteCount || 1);
    this.#retry.hidden = failed.size === 0;
    const status = isEmpty ? `${counts}.` : outage && `Waiting to continue; keep this page open. ${outage}`;
    if (this.#status.textContent !== status) this.#status.textContent = status;
    this.#status.className = isEmpty ? "hint" : "warned";
  }

  /**
   * @param {"conflict" | "running" | "failed"} kind
   * @param {UploadItem[]} items
   * @param {(item: UploadItem) => Node[]} content
   */
  #show(kind, items, content) {
    const rows = this.#rows[kind];
    for (const [item, row] of rows) if (!items.includes(item) && rows.delete(item)) row.remove();
    for (const item of items.filter((one) => !rows.has(one))) {
      const row = make("li", "", { class: kind, "aria-live": kind === "running" ? "off" : "polite" });
      row.append(make("bdi", item.label), ...content(item));
      rows.set(item, row);
      if (kind === "conflict") this.#list.prepend(row);
      else this.#list.append(row);
    }
  }

  /** @param {UploadItem} item */
  #failure({ failure }) {
    const items = [...this.#queue.failed].filter((item) => item.failure === failure);
    const trash = failure instanceof UploadError && failure.trash;
    return [
      make("span", items.length > 1 ? `and ${items.length - 1} more` : ""),
      UploadPanel.#button("Dismiss", "dismiss", () => this.#queue.cancel(items)),
      make("p", failure?.message),
      // Another tab keeps this queue, so that the user can try again.
      ...(trash ? [make("a", "Open the trash", { class: "button", href: trash, target: "_blank" })] : []),
    ];
  }

  /** @param {UploadItem} item */
  #question(item) {
    const { existing, content } = item;
    const all = make("input", "", { type: "checkbox" });
    const label = make("label", "Do this for all conflicts");
    label.prepend(all);
    label.hidden = this.#queue.totals.count === 1;
    /** @type {(text: string, choice: ConflictChoice) => HTMLButtonElement} */
    const button = (text, choice) =>
      UploadPanel.#button(text, choice, () => {
        this.#queue.choose(item, choice, all.checked);
        findAll(`button.${choice}`, HTMLButtonElement, this.#list)[0]?.focus();
      });
    const choices = [button("Skip", "skip"), button("Keep both", "both"), label];
    if (!existing?.isFile || !(content instanceof File)) {
      return [make("p", " exists already, and is not a file."), ...choices];
    }
    const stored = UploadPanel.#version(existing.size, existing.modified * 1000);
    const chosen = UploadPanel.#version(content.size, content.lastModified);
    const versions = make("p", `Stored: ${stored}\nNew: ${chosen}`, { class: "hint" });
    return [make("span", " exists already."), versions, button("Replace", "replace"), ...choices];
  }

  /**
   * @param {string} text
   * @param {string} name
   * @param {() => void} action
   */
  static #button(text, name, action) {
    const button = make("button", text, { type: "button", class: name });
    button.onclick = (event) => {
      // The second click of a double click would replace the next file.
      if (name !== "replace" || event.detail < 2) action();
    };
    return button;
  }

  /**
   * @param {number} byteCount
   * @param {number} milliseconds
   */
  static #version(byteCount, milliseconds) {
    const time = new Date(milliseconds).toLocaleString([], { dateStyle: "medium", timeStyle: "short" });
    return `${UploadPanel.#size(byteCount)}, ${time}`;
  }

  /** @param {number} byteCount */
  static #size(byteCount) {
    const units = ["B", "KB", "MB", "GB", "TB"];
    const power = Math.min(Math.floor(Math.log2(byteCount || 1) / 10), units.length - 1);
    return `${(byteCount / 1024 ** power).toFixed(power > 0 ? 1 : 0)}${units[power]}`;
  }
}
