// SPDX-License-Identifier: Apache-2.0

/// Requests of a director to the keeper, which is outside of the world and starts and ends its processes.

#ifndef REQUESTS_H
#define REQUESTS_H

#include "World.h"

#pragma GCC visibility push(hidden)
enum request { NOTHING, START, KILL, REPEAT };

/// The beginning of `request_data`. For `START`, texts follow, each with a zero at its end: path, directory, input,
/// output and errors; then the arguments, and the environment.
struct request_head {
  int32_t process, thread;
  int32_t argument_count, variable_count;
};

/// Finds a place for a process with one thread, which runs when it is its turn.
struct process *new_process(const char *path, const char *addresses);

#pragma GCC visibility pop
#endif
