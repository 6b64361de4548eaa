// SPDX-License-Identifier: Apache-2.0

// Gives objects the same addresses wherever a program was built. Worlds depend on these addresses, because they decide
// the order of Swift's sets.

#define _GNU_SOURCE
#include "World.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

static void nothing(void) {}

/// Begins the heap at a round address. It would follow the program, whose size depends on the path of the build.
///
/// This is the resolver of `heap_is_placed`, so the loader calls it before all constructors, some of which allocate.
static void (*place_heap(void))(void) {
  // Direct calls would use a table that the loader has not filled yet.
  void *(*volatile get_end)(intptr_t) = sbrk;
  int (*volatile set_end)(void *) = brk;
  const uintptr_t step = 1 << 30;
  // If this fails, worlds still repeat with the same programs.
  set_end((void *)(((uintptr_t)get_end(0) + step - 1) / step * step));
  return nothing;
}

void heap_is_placed(void) __attribute__((ifunc("place_heap"), visibility("hidden")));

/// Makes the loader resolve the function when it loads the library.
__attribute__((used)) static void (*const resolved)(void) = heap_is_placed;

/// Swift's runtime copies the path of the program to the heap. It gets the name that the program was started by, which
/// can be a link with the same path in every clone.
EXPORT ssize_t readlink(const char *path, char *target, size_t size) {
  if (strcmp(path, "/proc/self/exe") || !getenv("SIMULATED_SYSTEM")) return readlinkat(AT_FDCWD, path, target, size);
  const char *name = (const char *)getauxval(AT_EXECFN);
  size_t length = strnlen(name, size);
  memcpy(target, name, length);
  return (ssize_t)length;
}
