// SPDX-License-Identifier: Apache-2.0

// The disks of machines: how long they take, when they fail, and what the director does with them.

#define _GNU_SOURCE
#include "Copies.h"
#include "Disks.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

struct disk *disk_at(const struct address *address) {
  for (int32_t i = 0; i < WORLD->disk_count; i++) {
    if (!memcmp(&WORLD->disks[i].address, address, sizeof *address)) return &WORLD->disks[i];
  }
  if (WORLD->disk_count == DISKS_MAX) fail("more than %d machines", DISKS_MAX);
  struct disk *disk = &WORLD->disks[WORLD->disk_count++];
  *disk = (struct disk){*address, {.free_bytes = INT64_C(80) << 30, .sync_delay = 50 * MICROSECOND}};
  return disk;
}

void wait_for_disk(struct disk *disk, int64_t delay) {
  if (!delay) return;
  int64_t deadline = WORLD->now + delay + (int64_t)random_below(&WORLD->disk_random, (uint64_t)delay);
  // Changed settings also count for calls that wait already.
  while (WORLD->now < deadline && wait_for(NULL, disk, 1, deadline, "the disk") != WOKEN) continue;
}

int64_t take_space(struct disk *disk, int64_t size) {
  if (size > disk->settings.free_bytes) size = disk->settings.free_bytes;
  disk->settings.free_bytes -= size;
  return size;
}

// MARK: Functions of the director

static struct disk *disk_named(const char *text) {
  struct address address;
  if (!parse_address(text, &address)) fail("invalid address: %s", text);
  return disk_at(&address);
}

EXPORT struct simulated_disk simulated_get_disk(const char *address) { return disk_named(address)->settings; }

EXPORT void simulated_set_disk(const char *address, struct simulated_disk changed) {
  struct disk *disk = disk_named(address);
  LOG("disk of %s: %lld bytes free, delays %lld and %lld, failures %u, %u, %u, %u", address,
      (long long)changed.free_bytes, (long long)changed.delay, (long long)changed.sync_delay, changed.failing_reads,
      changed.failing_writes, changed.failing_syncs, changed.lying_syncs);
  disk->settings = changed;
  wake(NULL, disk, 1, INT_MAX);
}

EXPORT void simulated_power_loss(int id) {
  const struct disk *disk = process_of(id)->disk;
  if (!disk) fail("the director has no machine that can lose power");
  for (int i = 0; i < PROCESSES_MAX; i++) {
    const struct process *process = &WORLD->processes[i];
    if (process->is_used && !process->is_ended && process->disk == disk) simulated_kill(process->id);
  }
  // Names last, because changed files are known by their present ones.
  lose_data(disk);
  lose_names(disk);
}

static int by_name(const FTSENT **one, const FTSENT **other) { return strcmp((*one)->fts_name, (*other)->fts_name); }

/// Finds a byte that is stored, not in a hole, by its number among all stored bytes of a directory.
///
/// - Returns: how many there are before it, or in all.
static int64_t find_byte(const char *path, int64_t number, int *file, int64_t *offset) {
  char *const paths[] = {(char *)path, NULL};
  int64_t count = 0;
  FTS *tree = fts_open(paths, FTS_PHYSICAL | FTS_NOCHDIR, by_name);
  for (FTSENT *entry; tree && (entry = fts_read(tree));) {
    if (entry->fts_info != FTS_F) continue;
    int opened = open(entry->fts_accpath, O_RDWR | O_CLOEXEC);
    int64_t end = 0, start;
    while (opened >= 0 && (start = lseek(opened, end, SEEK_DATA)) >= 0) {
      end = lseek(opened, start, SEEK_HOLE);
      if (number - count < end - start) {
        LOG("flips a bit of %s at %lld", entry->fts_path, (long long)(start + number - count));
        *file = opened;
        *offset = start + number - count;
        fts_close(tree);
        return number;
      }
      count += end - start;
    }
    close(opened);
  }
  if (tree) fts_close(tree);
  return count;
}

EXPORT bool simulated_flip_bit(const char *path) {
  int file;
  int64_t offset, count = find_byte(path, INT64_MAX, &file, &offset);
  if (!count) return false;
  find_byte(path, (int64_t)random_below(&WORLD->director_random, (uint64_t)count), &file, &offset);
  char byte;
  bool is_read = kernel(SYS_pread64, file, &byte, 1, offset) == 1;
  byte ^= (char)(1 << random_below(&WORLD->director_random, 8));
  bool is_flipped = is_read && kernel(SYS_pwrite64, file, &byte, 1, offset) == 1;
  close(file);
  return is_flipped;
}

EXPORT void simulated_clear(const char *directory) {
  struct stat status;
  char path[PATH_MAX];
  if (!realpath(directory, path) || stat(path, &status)) fail("%s: %s", directory, strerror(errno));
  LOG("clears %s", path);
  forget_names(path);
  remove_directory(directory);
  if (mkdir(directory, status.st_mode & 07777)) fail("%s: %s", directory, strerror(errno));
}
