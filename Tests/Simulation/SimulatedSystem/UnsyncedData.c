// SPDX-License-Identifier: Apache-2.0

// The content that disks still have of changed pages. A power loss, or a failed sync, brings back some of it.

#define _GNU_SOURCE
#include "Disks.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { SECTOR_SIZE = 512, SECTORS = PAGE_SIZE / SECTOR_SIZE, PAGES_AT_ONCE = 32 };

static const char zeros[PAGE_SIZE];

// MARK: Files

static struct changed_file **bucket_of(uint64_t inode) { return &WORLD->file_buckets[mixed(inode) % BUCKETS]; }

static struct changed_file *find_file(const struct stat *status) {
  struct changed_file *file = *bucket_of(status->st_ino);
  while (file && (file->inode != status->st_ino || file->device != status->st_dev)) file = file->next;
  return file;
}

static struct changed_page **bucket_of_page(const struct changed_file *file, int64_t number) {
  uint64_t key = (uint64_t)(file - WORLD->files) << 48 ^ (uint64_t)number;
  return &WORLD->page_buckets[mixed(key) % (sizeof WORLD->page_buckets / sizeof *WORLD->page_buckets)];
}

static void release_page(struct changed_page *page) {
  struct changed_page **place = bucket_of_page(page->file, page->number);
  while (*place != page) place = &(*place)->next;
  *place = page->next;
  if (page->kept) WORLD->free_kept[WORLD->free_kept_count++] = page->kept;
  page->next = WORLD->free_pages;
  WORLD->free_pages = page;
  WORLD->page_count--;
}

/// Releases the pages that are on the disk now, and the file if none is left.
static void settle_file(struct changed_file *file, bool keeps_dropped) {
  struct changed_page *rest = NULL, *next;
  for (struct changed_page *page = file->pages; page; page = next) {
    next = page->next_of_file;
    if (keeps_dropped && page->is_dropped) {
      page->next_of_file = rest;
      rest = page;
    } else {
      release_page(page);
    }
  }
  file->pages = rest;
  if (rest) return;
  struct changed_file **place = bucket_of(file->inode);
  while (*place != file) place = &(*place)->next;
  *place = file->next;
  file->disk = NULL;
  file->next = WORLD->free_files;
  WORLD->free_files = file;
}

void sync_all_data(void) {
  for (int32_t i = 0; i < WORLD->file_limit; i++) {
    if (WORLD->files[i].disk) settle_file(&WORLD->files[i], false);
  }
  // Copies of the world do not need this memory.
  madvise(WORLD->kept_pages, sizeof WORLD->kept_pages, MADV_REMOVE);
}

/// - Returns: null if the file has no name, and so no future.
static struct changed_file *changed_file(const struct disk *disk, int descriptor, const struct stat *status) {
  struct changed_file *file = find_file(status);
  if (file) return file;
  if (!WORLD->free_files && WORLD->file_limit == CHANGED_FILES_MAX) sync_all_data();
  file = WORLD->free_files ? WORLD->free_files : &WORLD->files[WORLD->file_limit];
  char link[64];
  snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
  long length = kernel(SYS_readlinkat, AT_FDCWD, link, file->path, PATH_SIZE);
  if (length <= 0) return NULL;
  if (length == PATH_SIZE) fail("the path of a file has more than %d bytes", PATH_SIZE);
  file->path[length] = 0;
  if (file == WORLD->free_files) WORLD->free_files = file->next;
  else WORLD->file_limit++;
  file->device = status->st_dev;
  file->inode = status->st_ino;
  file->disk = disk;
  file->synced_size = file->smallest_size = status->st_size;
  file->pages = NULL;
  struct changed_file **bucket = bucket_of(file->inode);
  file->next = *bucket;
  *bucket = file;
  return file;
}

void move_data(const char *from, const char *to) {
  for (int32_t i = 0; i < WORLD->file_limit; i++) {
    if (WORLD->files[i].disk) replace_start(WORLD->files[i].path, from, to);
  }
}

void forget_data(const char *path) {
  for (int32_t i = 0; i < WORLD->file_limit; i++) {
    struct changed_file *file = &WORLD->files[i];
    if (file->disk && !strcmp(file->path, path)) settle_file(file, false);
  }
}

// MARK: Pages

static struct changed_page *find_page(const struct changed_file *file, int64_t number) {
  struct changed_page *page = *bucket_of_page(file, number);
  while (page && (page->number != number || page->file != file)) page = page->next;
  return page;
}

static void keep_content(struct changed_page *page, const char *content) {
  if (!memcmp(content, zeros, PAGE_SIZE)) {
    if (page->kept) WORLD->free_kept[WORLD->free_kept_count++] = page->kept;
    page->kept = 0;
    return;
  }
  if (!page->kept && WORLD->free_kept_count) page->kept = WORLD->free_kept[--WORLD->free_kept_count];
  if (!page->kept) page->kept = ++WORLD->kept_limit;
  memcpy(WORLD->kept_pages[page->kept], content, PAGE_SIZE);
}

static struct changed_page *new_page(struct changed_file *file, int64_t number) {
  struct changed_page *page = WORLD->free_pages;
  if (page) WORLD->free_pages = page->next;
  else page = &WORLD->pages[WORLD->page_limit++];
  struct changed_page **bucket = bucket_of_page(file, number);
  *page = (struct changed_page){.file = file, .number = number, .next_of_file = file->pages, .next = *bucket};
  file->pages = *bucket = page;
  WORLD->page_count++;
  return page;
}

/// Whether there is room to keep some more pages. Otherwise the disk writes all of them now, as kernels do at a limit.
static bool has_room(void) {
  return WORLD->page_count + PAGES_AT_ONCE < CHANGED_PAGES_MAX
      && WORLD->kept_limit - WORLD->free_kept_count + PAGES_AT_ONCE < KEPT_PAGES_MAX;
}

static void read_pages(const struct changed_file *file, int descriptor, int64_t first, int64_t count, char *content) {
  long size = kernel(SYS_pread64, descriptor, content, count * PAGE_SIZE, first * PAGE_SIZE);
  if (size < 0) {
    // It is open only for writing.
    int readable = (int)kernel(SYS_openat, AT_FDCWD, file->path, O_RDONLY | O_CLOEXEC, 0);
    size = kernel(SYS_pread64, readable, content, count * PAGE_SIZE, first * PAGE_SIZE);
    kernel(SYS_close, readable);
    if (size < 0) fail("cannot read %s: %s", file->path, strerror(errno));
  }
  memset(content + size, 0, (size_t)(count * PAGE_SIZE - size));
}

static void keep_pages(struct changed_file *file, int descriptor, int64_t first, int64_t count) {
  static char content[PAGES_AT_ONCE * PAGE_SIZE];
  bool is_read = false;
  for (int64_t i = 0; i < count; i++) {
    struct changed_page *page = find_page(file, first + i);
    // Sometimes the disk has written a page before it changes again.
    bool is_kept = page && (page->is_dropped || random_below(&WORLD->disk_random, 8));
    if (!is_kept && !is_read) read_pages(file, descriptor, first, count, content);
    is_read |= !is_kept;
    if (!page) page = new_page(file, first + i);
    if (!is_kept) keep_content(page, content + i * PAGE_SIZE);
    page->write = WORLD->write_count;
    page->is_dropped = false;
  }
}

void keep_data(struct disk *disk, int descriptor, const struct stat *status, int64_t start, int64_t end) {
  struct changed_file *file = changed_file(disk, descriptor, status);
  if (!file) return;
  WORLD->write_count++;
  int64_t next = start / PAGE_SIZE, last = (end + PAGE_SIZE - 1) / PAGE_SIZE;
  for (; next < last; next += PAGES_AT_ONCE) {
    if (UNLIKELY(!has_room())) {
      sync_all_data();
      file = changed_file(disk, descriptor, status);
    }
    keep_pages(file, descriptor, next, last - next < PAGES_AT_ONCE ? last - next : PAGES_AT_ONCE);
  }
}

void keep_rest(struct disk *disk, int descriptor, const struct stat *status, int64_t size) {
  int64_t position = kernel(SYS_lseek, descriptor, 0, SEEK_CUR), start = size;
  while (start < status->st_size && (start = kernel(SYS_lseek, descriptor, start, SEEK_DATA)) >= 0) {
    int64_t end = kernel(SYS_lseek, descriptor, start, SEEK_HOLE);
    keep_data(disk, descriptor, status, start, end);
    start = end;
  }
  kernel(SYS_lseek, descriptor, position, SEEK_SET);
  struct changed_file *file = changed_file(disk, descriptor, status);
  if (file && size < file->smallest_size) file->smallest_size = size;
}

// MARK: Syncs

void sync_data(const struct stat *status) {
  struct changed_file *file = find_file(status);
  if (!file) return;
  file->synced_size = file->smallest_size = status->st_size;
  settle_file(file, true);
}

static const char *kept_content(const struct changed_page *page) {
  return page->kept ? WORLD->kept_pages[page->kept] : zeros;
}

void fail_to_sync_data(const struct stat *status) {
  struct changed_file *file = find_file(status);
  if (!file) return;
  int descriptor = (int)kernel(SYS_openat, AT_FDCWD, file->path, O_WRONLY | O_CLOEXEC, 0);
  for (struct changed_page *page = file->pages; page; page = page->next_of_file) {
    if (page->is_dropped || random_below(&WORLD->disk_random, 2)) continue;
    page->is_dropped = true;
    // The page may stay in memory for a while. Otherwise the next read shows the loss.
    int64_t start = page->number * PAGE_SIZE, size = status->st_size - start;
    if (size <= 0 || random_below(&WORLD->disk_random, 2)) continue;
    kernel(SYS_pwrite64, descriptor, kept_content(page), size < PAGE_SIZE ? size : PAGE_SIZE, start);
  }
  kernel(SYS_close, descriptor);
}

// MARK: Power losses

/// The changes to a file that a disk has written when the power fails.
struct fate {
  enum { NOTHING_WRITTEN, ALL_WRITTEN, SOME_WRITES, FIRST_WRITES, SOME_PAGES, SOME_SECTORS, FATES } kind;
  uint64_t salt, first_lost;
  /// The share of writes, pages or sectors that are lost, of 8.
  uint32_t share;
};

static struct fate choose_fate(const struct changed_file *file) {
  struct fate fate = {random_below(&WORLD->disk_random, FATES), next_random(&WORLD->disk_random), 0,
                      1 + (uint32_t)random_below(&WORLD->disk_random, 7)};
  uint64_t first = UINT64_MAX, last = 0;
  for (const struct changed_page *page = file->pages; page; page = page->next_of_file) {
    if (page->write < first) first = page->write;
    if (page->write > last) last = page->write;
  }
  if (file->pages) fate.first_lost = first + random_below(&WORLD->disk_random, last - first + 2);
  return fate;
}

static bool is_lost(const struct fate *fate, const struct changed_page *page, int sector) {
  if (page->is_dropped) return true;
  uint64_t key = (uint64_t)page->number;
  switch (fate->kind) {
    case NOTHING_WRITTEN: return true;
    case FIRST_WRITES: return page->write >= fate->first_lost;
    case SOME_WRITES: key = page->write; break;
    case SOME_PAGES: break;
    case SOME_SECTORS: key = key * SECTORS + (uint64_t)sector; break;
    default: return false;
  }
  return mixed(fate->salt ^ key) % 8 < fate->share;
}

static void lose_file(struct changed_file *file, int descriptor, int64_t size) {
  const struct fate fate = choose_fate(file);
  bool was_cut = file->smallest_size < file->synced_size;
  // A lost cut takes everything with it that was written behind it.
  bool is_cut = was_cut && !is_lost(&fate, &(struct changed_page){.number = -1}, 0);
  int64_t smallest = is_cut ? file->smallest_size : file->synced_size, written_end = smallest;
  int lost_count = 0;
  for (const struct changed_page *page = file->pages; page; page = page->next_of_file) {
    char content[PAGE_SIZE];
    memcpy(content, kept_content(page), PAGE_SIZE);
    int64_t start = page->number * PAGE_SIZE;
    if (is_cut && start + PAGE_SIZE > smallest) {
      int64_t rest = start < smallest ? smallest - start : 0;
      memset(content + rest, 0, (size_t)(PAGE_SIZE - rest));
    }
    bool is_behind_cut = was_cut && !is_cut && start + PAGE_SIZE > file->smallest_size;
    for (int sector = 0; sector < SECTORS; sector++) {
      int64_t offset = start + sector * SECTOR_SIZE, end = offset + SECTOR_SIZE;
      if (is_behind_cut || is_lost(&fate, page, sector)) {
        kernel(SYS_pwrite64, descriptor, content + sector * SECTOR_SIZE, SECTOR_SIZE, offset);
        lost_count++;
      } else if (offset < size && end > written_end) {
        written_end = end < size ? end : size;
      }
    }
  }
  // The new size may be there without all data, or not at all.
  const int64_t sizes[] = {smallest, written_end, size > smallest ? size : smallest};
  int64_t new_size = was_cut && !is_cut ? file->synced_size : sizes[random_below(&WORLD->disk_random, 3)];
  kernel(SYS_ftruncate, descriptor, new_size);
  LOG("%s loses %d sectors, and has %lld bytes instead of %lld", file->path, lost_count, (long long)new_size,
      (long long)size);
}

void lose_data(const struct disk *disk) {
  for (int32_t i = 0; i < WORLD->file_limit; i++) {
    struct changed_file *file = &WORLD->files[i];
    if (file->disk != disk) continue;
    int descriptor = (int)kernel(SYS_openat, AT_FDCWD, file->path, O_RDWR | O_CLOEXEC, 0);
    struct stat status;
    // A file without a name has gone with its processes.
    if (descriptor >= 0 && !ORIGINAL(fstat)(descriptor, &status) && status.st_ino == file->inode) {
      lose_file(file, descriptor, status.st_size);
    }
    if (descriptor >= 0) kernel(SYS_close, descriptor);
    settle_file(file, false);
  }
}
