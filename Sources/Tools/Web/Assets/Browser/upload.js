// SPDX-License-Identifier: Apache-2.0
// Passes chosen and dropped files and folders to the upload queue.

/**
 * @param {UploadBatch} batch
 * @param {FileSystemEntry[]} entries
 * @param {string[]} folders
 * @returns {AsyncGenerator<UploadItem>}
 */
async function* droppedItems(batch, entries, folders = []) {
  for (const entry of entries) {
    const names = [...folders, entry.name];
    try {
      if (entry.isFile) {
        const file = /** @type {FileSystemFileEntry} */ (entry);
        yield new UploadItem(batch, folders, await new Promise((resolve, reject) => file.file(resolve, reject)));
        continue;
      }
      const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
      /** @type {() => Promise<FileSystemEntry[]>} */
      const read = () => new Promise((resolve, reject) => reader.readEntries(resolve, reject));
      let below = await read();
      if (below.length === 0) yield new UploadItem(batch, names, null);
      for (; below.length > 0; below = await read()) yield* droppedItems(batch, below, names);
    } catch {
      yield new UploadItem(batch, names, new Error("Your browser cannot read this."));
    }
  }
}

/**
 * @param {UploadQueue} queue
 * @param {string} directory
 * @param {File[]} files
 */
function uploadFiles(queue, directory, files) {
  const batch = new UploadBatch(directory);
  const items = files.map((file) => new UploadItem(batch, file.webkitRelativePath.split("/").slice(0, -1), file));
  if (items.length > 0) queue.add(batch, items);
}

/**
 * @param {UploadQueue} queue
 * @param {string} directory
 */
function acceptDrops(queue, directory) {
  // The browser offers a dragged thumbnail as a file, too.
  let isFromPage = false;
  for (const name of ["dragstart", "dragend", "pointermove"]) {
    document.addEventListener(name, () => {
      isFromPage = name === "dragstart";
    });
  }
  document.addEventListener("dragover", (event) => {
    if (isFromPage || !event.dataTransfer?.types.includes("Files")) return;
    event.preventDefault();
    document.body.classList.add("drop");
  });
  document.addEventListener("dragleave", (event) => {
    if (!event.relatedTarget) document.body.classList.remove("drop");
  });
  document.addEventListener("drop", (event) => {
    if (isFromPage || !event.dataTransfer?.types.includes("Files")) return;
    event.preventDefault();
    document.body.classList.remove("drop");
    const entries = [...event.dataTransfer.items].flatMap((item) => item.webkitGetAsEntry() ?? []);
    const batch = new UploadBatch(directory);
    if (entries.length > 0) queue.add(batch, droppedItems(batch, entries));
    else uploadFiles(queue, directory, [...event.dataTransfer.files]);
  });
}

/**
 * Uploads end with the page, and pause while a phone's screen is off.
 * @param {UploadQueue} queue
 */
function keepPageForUploads(queue) {
  /** @type {Promise<WakeLockSentinel | null> | undefined} */
  let lock;
  const updateLock = () => {
    if (queue.isBusy && !document.hidden) {
      lock ??= navigator.wakeLock?.request("screen").catch(() => null);
    } else {
      lock?.then((sentinel) => sentinel?.release());
      lock = undefined;
    }
  };
  queue.addEventListener("change", updateLock);
  document.addEventListener("visibilitychange", updateLock);
  addEventListener("beforeunload", (event) => {
    if (queue.isBusy) event.preventDefault();
  });
  addEventListener("pagehide", (event) => {
    if (!event.persisted) for (const item of queue.items) item.transfer?.abandon();
  });
}

function offerUploads() {
  const [files] = findAll("#upload", HTMLInputElement);
  const list = document.getElementById("uploads");
  const directory = files?.dataset.directory?.slice("/files".length);
  if (!list || !directory) return;
  const queue = new UploadQueue();
  const panel = new UploadPanel(queue, list);
  queue.addEventListener("change", () => {
    panel.update();
    if (!queue.isBusy) renew();
  });
  const folder = make("input", "", { type: "file", id: "upload-folder", webkitdirectory: "" });
  const label = make("label", "Upload a folder", { class: "button" });
  label.append(folder);
  if (folder.webkitdirectory) document.getElementById("more")?.prepend(label);
  for (const input of [files, folder]) {
    input.onchange = () => {
      uploadFiles(queue, directory, [...(input.files ?? [])]);
      // Reset the field, so that the user can choose the same file again.
      input.value = "";
    };
  }
  acceptDrops(queue, directory);
  keepPageForUploads(queue);
}

// Wait until the classes of the other scripts are defined.
queueMicrotask(offerUploads);
