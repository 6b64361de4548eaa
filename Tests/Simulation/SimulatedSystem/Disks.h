// SPDX-License-Identifier: Apache-2.0

/// The disks of a world's machines: what a power loss may take, and how they fail.
///
/// The kernel's files always have the newest content. Beside them, the world keeps what a disk would still have: the
/// former content of changed pages, and former names, until they are synced.

#ifndef DISKS_H
#define DISKS_H

#include "World.h"

#include <sys/stat.h>

#pragma GCC visibility push(hidden)

/// The disk of the calling process; null for the director, and outside of a world.
static inline struct disk *my_disk(void) { return is_inside ? this_process->disk : NULL; }

// Disks.c
struct disk *disk_at(const struct address *address);
/// Lets a call take up to twice this time.
void wait_for_disk(struct disk *disk, int64_t delay);
/// Whether the seed chooses one of so many calls; 0 for none.
static inline bool is_chosen(uint32_t count) {
  return UNLIKELY(count) && !random_below(&WORLD->disk_random, count);
}
/// Takes disk space for a file that grows, or returns it if it is negative.
///
/// - Returns: how much there was.
int64_t take_space(struct disk *disk, int64_t size);

// UnsyncedData.c
/// Keeps the content of a range that is about to change; or of the rest of a file that is about to be cut.
void keep_data(struct disk *disk, int file, const struct stat *status, int64_t start, int64_t end);
void keep_rest(struct disk *disk, int file, const struct stat *status, int64_t size);
void sync_data(const struct stat *status);
/// Loses some unsynced pages of a file, although later syncs succeed.
void fail_to_sync_data(const struct stat *status);
void lose_data(const struct disk *disk);
void sync_all_data(void);
/// Notes that a file, or all files below a directory, have another path.
void move_data(const char *from, const char *to);
/// Notes that a file is gone for good.
void forget_data(const char *path);

// UnsyncedNames.c
void sync_names(const struct stat *directory);
void lose_names(const struct disk *disk);
/// Forgets all changes below a directory that is lost itself.
void forget_names(const char *directory);
void sync_all_names(void);
/// Notes a new name of the calling process's disk.
void note_new_name(int at, const char *path);
/// Where removed files are kept until their directory is synced.
void kept_files_directory(char path[64]);
/// Replaces the beginning of a path, if it is that of a file or of a directory above.
bool replace_start(char path[PATH_SIZE], const char *from, const char *to);

// FileContents.c
struct iovec;
/// Reads or writes a file of the kernel, at an offset or, if that is negative, at the file's position.
long read_file(int file, const struct iovec *parts, int count, int64_t offset);
long write_file(int file, const struct iovec *parts, int count, int64_t offset);

#pragma GCC visibility pop
#endif
