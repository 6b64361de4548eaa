/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BLOCKTREE_CLINUX_H
#define BLOCKTREE_CLINUX_H

/* Calls of Linux that Swift does not import: prctl takes any number of arguments, unshare and setns are GNU's, and the
   names of the members of struct sigaction differ between C libraries. No header of the system is included here, as Swift would take its types
   for those of this module. */

/* Has this process become the parent of its descendants whose own parents have ended; see PR_SET_CHILD_SUBREAPER. */
int blocktree_adopt_orphans(void);

/* Tells the kernel that this thread, and those that it starts, serve a filesystem: see PR_SET_IO_FLUSHER. Takes
   CAP_SYS_RESOURCE. */
int blocktree_serve_filesystem(void);

/* Moves this thread alone into a mount namespace, by an open file that stands for it. */
int blocktree_enter_mount_namespace(int file);

/* The number of cores on which this thread may run; 0 if it is unknown. */
int blocktree_usable_core_count(void);

/* Makes malloc serve blocks below this size from its arenas, and keep this much free memory at the top of each arena,
   instead of returning it to the kernel. See mallopt. */
void blocktree_keep_freed_memory(int bytes);

/* Whether a signal is ignored. */
int blocktree_is_ignored(int number);

/* Has a handler take a signal. System calls that it interrupts go on. The handler's second argument is for
   blocktree_is_from_kernel. */
int blocktree_handle_signal(int number, void (*handler)(int, void *, void *));

/* Whether the kernel has sent a signal by itself, such as for Ctrl-C in a terminal, and no process did by kill. */
int blocktree_is_from_kernel(const void *info);

/* Opens a new file that exists only in memory, and is closed on exec. */
int blocktree_open_memory_file(void);

/* Whether blocktree_sync_filesystem makes all files durable, and reports errors, on the filesystem of this folder. */
int blocktree_can_sync_filesystem(int folder);

/* Waits until all writes to the filesystem of an open folder are durable. */
int blocktree_sync_filesystem(int folder);

/* Asks the disk to start writing a file. Makes nothing durable. */
void blocktree_start_writing(int file);

/* Sets the real and the effective user of all threads. Takes root, and keeps root as the saved user. */
int blocktree_act_as_user(unsigned user);

/* Like blocktree_act_as_user, but for this thread alone. */
int blocktree_act_as_user_on_thread(unsigned user);

struct blocktree_limits {
  unsigned long memory_bytes, output_bytes, processor_seconds;
  int milliseconds;
};

/* Runs the program at arguments[0] with three files as its standard streams, and waits for its end. The program can
   read the system's libraries. It cannot open other files or sockets, start processes or send signals.

   Returns the status of waitpid. Otherwise returns a negated errno, and names the step in failed_step. The program
   never runs unconfined. ETIMEDOUT means that it was killed after limits.milliseconds. */
int blocktree_run_confined(char *const *arguments, char *const *environment, const int *files,
                           struct blocktree_limits limits, const char **failed_step);

#endif
