// SPDX-License-Identifier: Apache-2.0

/// A simulated operating system below unchanged programs.
///
/// `simulate-system` creates a world and starts its first process, the director. The director starts all other
/// processes with the functions below. All processes run under this library, which replaces the C library's functions
/// for threads, time, random numbers, sockets, polling and files. Exactly one thread of a world runs at any time, and
/// the seed chooses the next. So a seed determines everything that happens.
///
/// Only a director may call these functions. Times are in nanoseconds.
///
/// Do not link the library with a program: it is there when `simulate-system` starts the program, and the functions are
/// null otherwise.

#ifndef SIMULATED_SYSTEM_H
#define SIMULATED_SYSTEM_H

#include <stdbool.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#pragma clang attribute push(__attribute__((weak)), apply_to = function)

/// Creates a world and its director, waits for the director's end, and ends all other processes. `simulate-system`
/// calls this.
///
/// - Returns: the status with which `simulate-system` exits: the director's own, or 70 if the world had to be ended.
int simulated_main(int count, char **arguments);

/// A process that the director starts. Unset pointers may be null.
struct simulated_program {
  const char *path;
  /// With the program's name first; ends with null.
  const char *const *arguments;
  /// In the form `NAME=value`; ends with null. Nothing else is inherited, except the library's own variables.
  const char *const *environment;
  /// The addresses of its machine, separated by commas. The first of each family is the source of its connections.
  const char *addresses;
  const char *directory;
  const char *input;
  /// Files to which its output and errors are appended.
  const char *output;
  const char *errors;
};

/// Starts a process.
///
/// - Returns: its number, which is also its process id; or a negative `errno`.
int simulated_start(const struct simulated_program *program);

/// Kills a process at once, like `kill -9`. Returns when it is gone, and its connections are being reset.
void simulated_kill(int process);

/// Sends a signal. A thread of the process handles it in its own turn.
void simulated_signal(int process, int signal);

/// Stops a process from running, while its machine still answers for it; and continues it.
void simulated_pause(int process);
void simulated_continue(int process);

/// Waits for the end of a process.
///
/// - Parameter status: receives the status as from `waitpid`.
/// - Returns: whether it ended before the timeout; a negative timeout means none.
bool simulated_wait(int process, int64_t timeout, int *status);

/// The exit status of a director that needs no more copies of its world.
enum { SIMULATED_ENOUGH = 75 };

/// Performs the rest of the world once for each seed, each time in a copy of all processes and of a directory.
///
/// So many worlds can begin with processes that run already. The programs must work in this directory or below it, and
/// use relative paths, because a copy has another name. The original world continues when all copies have ended. If one
/// has failed, its directory stays, and `simulate-system` fails in the end. If the director of a copy exits with
/// `SIMULATED_ENOUGH`, the remaining copies are left out.
///
/// - Returns: the seed in each copy, and 0 in the original world. The seeds must not be 0.
uint64_t simulated_repeat(uint64_t first_seed, uint64_t count, const char *directory);

/// The time since the world began.
int64_t simulated_time(void);

/// A random number, for the director's decisions.
uint64_t simulated_random(void);

/// The way from one address to another, in this direction only.
struct simulated_link {
  /// Until bytes arrive, and how much longer that may take.
  int64_t delay, variance;
  /// While it is cut, bytes wait. Later they are sent again, or the connection has timed out.
  bool is_cut;
};

struct simulated_link simulated_get_link(const char *from, const char *to);
void simulated_set_link(const char *from, const char *to, struct simulated_link link);

/// Limits the uplink of a machine, which is known by the first address of its processes. All connections to other
/// machines share it, and take turns when its queue is full. No packet is lost.
///
/// - Parameters:
///   - rate: bytes per second; 0 for no limit.
///   - queue: how long a packet waits in the full queue.
void simulated_set_uplink(const char *address, uint64_t rate, int64_t queue);

/// The bytes that a machine has sent to other machines, without the headers of TCP.
uint64_t simulated_sent_bytes(const char *address);

/// Resets one connection between two addresses, chosen at random, in the middle of its stream.
///
/// - Returns: whether there was one.
bool simulated_reset(const char *one, const char *other);

/// The disk of a machine, which is known by the first address of its processes.
struct simulated_disk {
  /// The room for files that grow.
  int64_t free_bytes;
  /// How long each read or write takes, and each sync. Some take up to twice as long.
  int64_t delay, sync_delay;
  /// How much longer each read takes.
  int64_t read_delay;
  /// One in so many reads, writes or syncs fails; 0 for none. Some data of a failed sync is lost, although later syncs
  /// succeed.
  uint32_t failing_reads, failing_writes, failing_syncs;
  /// One in so many syncs does nothing and succeeds, so that a power loss takes confirmed data; 0 for none.
  uint32_t lying_syncs;
};

struct simulated_disk simulated_get_disk(const char *address);
/// Also counts for calls that wait for the disk.
void simulated_set_disk(const char *address, struct simulated_disk disk);

/// Cuts the power of a process's machine: kills all processes with the same first address at once, and loses some or
/// all changes of their files and directories that were not synced.
void simulated_power_loss(int process);

/// Flips a random bit of a file, or of a random file below a directory. Holes are not touched.
///
/// - Returns: whether there was a bit.
bool simulated_flip_bit(const char *path);

/// Empties a directory, like a new disk in the place of a lost one. End the processes that use it before.
void simulated_clear(const char *directory);

/// Moves the calendar clock of a process, and makes its clocks run faster or slower.
///
/// - Parameter drift: nanoseconds gained in each second.
void simulated_set_clock(int process, int64_t offset, int32_t drift);

/// The memory that a running process has in the real machine, in bytes, without its files and the world's state. It
/// differs slightly from run to run, so no decision may depend on it.
int64_t simulated_memory(int process);

/// The hash of everything that has happened so far.
uint64_t simulated_hash(void);

#pragma clang attribute pop

#ifdef __cplusplus
}
#endif
#endif
