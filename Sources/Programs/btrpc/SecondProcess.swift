// SPDX-License-Identifier: Apache-2.0

internal import CommandParsing
internal import FoundationEssentials
internal import Glibc
internal import Signals
internal import Trees

/// Starts this program again with the same arguments, connected by a socket.
enum SecondProcess {
  /// - Parameter prepare: passes on the new process's end of the socket, and returns additions to its environment.
  static func start(
    joining group: pid_t? = nil, failureText: String,
    prepare: (inout posix_spawn_file_actions_t, Int32) -> [String: String]
  ) throws -> (pid_t, Int32) {
    var ends: [Int32] = [-1, -1]
    // Not a pipe: from Swift, a pipe cannot be created with close-on-exec set, and another child could inherit it.
    guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
      throw CommandFailure("no socket: \(String(cString: strerror(errno)))")
    }
    defer { close(ends[1]) }
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    let all = ProcessInfo.processInfo.environment.merging(prepare(&actions, ends[1])) { _, new in new }
    var variables = all.map { strdup("\($0.key)=\($0.value)") } + [nil]
    defer { for variable in variables { free(variable) } }
    var pid: pid_t = 0
    // Pass the arguments unchanged, byte by byte.
    let code = ChildSignalSettings.withSpawnAttributes(joining: group) { attributes in
      ProgramArguments.withVector { posix_spawn(&pid, "/proc/self/exe", &actions, attributes, $0, &variables) }
    }
    guard code == 0 else {
      close(ends[0])
      throw CommandFailure("\(failureText): \(String(cString: strerror(code)))")
    }
    return (pid, ends[0])
  }
}
