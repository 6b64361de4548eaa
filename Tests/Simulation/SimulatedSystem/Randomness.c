// SPDX-License-Identifier: Apache-2.0

// Random numbers of a process, from the world's seed. They are not secret, so they are only good for a simulation.

#define _GNU_SOURCE
#include "World.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

void fill_random(void *bytes, size_t count) {
  char *place = bytes;
  uint64_t *random = &me()->process->random;
  while (count) {
    uint64_t number = next_random(random);
    size_t size = count < sizeof number ? count : sizeof number;
    memcpy(place, &number, size);
    place += size;
    count -= size;
  }
}

EXPORT ssize_t getrandom(void *bytes, size_t count, unsigned flags) {
  (void)flags;
  fill_random(bytes, count);
  return (ssize_t)count;
}

EXPORT int getentropy(void *bytes, size_t count) {
  if (count > 256) {
    errno = EIO;
    return -1;
  }
  fill_random(bytes, count);
  return 0;
}

EXPORT void arc4random_buf(void *bytes, size_t count) { fill_random(bytes, count); }

EXPORT uint32_t arc4random(void) {
  uint32_t number;
  fill_random(&number, sizeof number);
  return number;
}

EXPORT uint32_t arc4random_uniform(uint32_t limit) {
  return limit ? (uint32_t)random_below(&me()->process->random, limit) : 0;
}

// MARK: Random names

static int attempt(char *template, int suffix, int (*make)(const char *path, int flags), int flags) {
  size_t length = strlen(template);
  if (suffix < 0 || length < 6 + (size_t)suffix || memcmp(template + length - suffix - 6, "XXXXXX", 6)) {
    errno = EINVAL;
    return -1;
  }
  for (int i = 0; i < 100; i++) {
    for (int j = 0; j < 6; j++) {
      template[length - suffix - 6 + j] = "abcdefghijklmnopqrstuvwxyz0123456789"[arc4random_uniform(36)];
    }
    int result = make(template, flags);
    if (result >= 0 || errno != EEXIST) return result;
  }
  return -1;
}

static int make_file(const char *path, int flags) { return open(path, O_RDWR | O_CREAT | O_EXCL | flags, 0600); }
static int make_directory(const char *path, int flags) {
  (void)flags;
  return mkdir(path, 0700);
}
static int make_name(const char *path, int flags) {
  (void)flags;
  errno = EEXIST;
  return access(path, F_OK) == 0 ? -1 : 0;
}

EXPORT int mkstemp(char *template) { return attempt(template, 0, make_file, 0); }
EXPORT int mkstemps(char *template, int suffix) { return attempt(template, suffix, make_file, 0); }
EXPORT int mkostemp(char *template, int flags) { return attempt(template, 0, make_file, flags); }
EXPORT int mkostemps(char *template, int suffix, int flags) { return attempt(template, suffix, make_file, flags); }
EXPORT char *mkdtemp(char *template) { return attempt(template, 0, make_directory, 0) ? NULL : template; }
EXPORT char *mktemp(char *template) {
  if (attempt(template, 0, make_name, 0)) *template = 0;
  return template;
}
