// SPDX-License-Identifier: Apache-2.0

#ifndef COPIES_H
#define COPIES_H

#include "World.h"

#include <limits.h>
#include <setjmp.h>

#pragma GCC visibility push(hidden)
#define COPY_SUFFIX ".copy"

/// How a thread that waits for its turn continues in a copy of its process.
struct context {
  jmp_buf place;
  char *stack;
  void *thread_pointer;
};
extern struct context contexts[THREADS_MAX];

/// Notes the place of a thread. Returns 0; and 1 in each copy. The caller must not return before the thread continues.
#define NOTE_PLACE(thread) ({                                        \
  struct context *noted = &contexts[(thread) - WORLD->threads];      \
  noted->thread_pointer = __builtin_thread_pointer();                \
  noted->stack = __builtin_frame_address(0);                         \
  _setjmp(noted->place);                                             \
})

/// The request to copy a world, for the keeper and all processes.
struct repetition {
  uint64_t first_seed, count;
  char directory[PATH_MAX];
};

// Directories.c. `copy_bytes` expects an empty file.
bool copy_bytes(int from, int to);
bool copy_directory(const char *from, const char *to);
void remove_directory(const char *path);

void find_thread_ids(void);
void copy_process(int number, siginfo_t *info, void *signal_context);

#pragma GCC visibility pop
#endif
