// SPDX-License-Identifier: Apache-2.0

// Copies files, for copies of a world. Parts that contain only zeros take no memory in the copy.

#define _GNU_SOURCE
#include "Copies.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { PIECE = 1 << 16 };

static bool is_zero(const char *bytes, long size) {
  return !bytes[0] && !memcmp(bytes, bytes + 1, (size_t)size - 1);
}

bool copy_bytes(int from, int to) {
  off_t size = lseek(from, 0, SEEK_END), next = 0;
  if (size < 0 || ftruncate(to, size)) return false;
  static char bytes[PIECE];
  while ((next = lseek(from, next, SEEK_DATA)) >= 0) {
    off_t end = lseek(from, next, SEEK_HOLE);
    while (next < end) {
      long count = kernel(SYS_pread64, from, bytes, end - next < PIECE ? end - next : PIECE, next);
      if (count <= 0) return false;
      if (!is_zero(bytes, count) && kernel(SYS_pwrite64, to, bytes, count, next) != count) return false;
      next += count;
    }
  }
  return errno == ENXIO;
}

static const char *source, *target;

/// Notes which file this is a copy of, because programs may know files by their inodes.
static bool note_copy(int copy, const struct stat *original) {
  struct stat status;
  if (fstat(copy, &status) || WORLD->copied_file_count == COPIED_FILES_MAX) return false;
  WORLD->copied_files[WORLD->copied_file_count++] = (struct copied_file){status.st_ino, original->st_ino};
  return true;
}

static int copy_one(const char *path, const struct stat *status, int type, struct FTW *place) {
  (void)place;
  char copy[PATH_MAX], link[PATH_MAX];
  if (snprintf(copy, sizeof copy, "%s%s", target, path + strlen(source)) >= PATH_MAX) return -1;
  if (type == FTW_D) return mkdir(copy, status->st_mode & 07777);
  if (type == FTW_SL) {
    ssize_t length = readlink(path, link, sizeof link - 1);
    if (length < 0) return -1;
    link[length] = 0;
    return symlink(link, copy);
  }
  if (!S_ISREG(status->st_mode)) return 0;
  int from = open(path, O_RDONLY | O_CLOEXEC);
  int to = open(copy, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, status->st_mode & 07777);
  bool is_copied = from >= 0 && to >= 0 && copy_bytes(from, to) && note_copy(to, status);
  close(from);
  close(to);
  return is_copied ? 0 : -1;
}

bool copy_directory(const char *from, const char *to) {
  source = from;
  target = to;
  WORLD->copied_file_count = 0;
  return nftw(from, copy_one, 16, FTW_PHYS) == 0;
}

static int remove_one(const char *path, const struct stat *status, int type, struct FTW *place) {
  (void)status, (void)type, (void)place;
  return remove(path);
}

void remove_directory(const char *path) { nftw(path, remove_one, 16, FTW_PHYS | FTW_DEPTH); }
