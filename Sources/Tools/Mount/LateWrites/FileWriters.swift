// SPDX-License-Identifier: Apache-2.0

private import Support

/// The programs that rely on the writes through one opening: the one that has opened the file, and those that write.
final class FileWriters: Sendable {
  private struct State {
    var programs: Set<CallingProgram> = []
    var last: (thread: UInt32, program: CallingProgram)?
    var remover: CallingProgram?
    var includesMove: Bool = false
  }

  private let state: Mutex<State> = Mutex(State())

  var programs: Set<CallingProgram> { self.state.withLock { state in state.programs.filter { $0 != state.remover } } }

  /// Whether one of the programs is known to remove its source, so that `close` must wait.
  var includesMove: Bool { self.state.withLock { $0.includesMove } }

  /// Adds the program of a thread that waits for an answer, and returns it.
  func add(thread: UInt32) -> CallingProgram {
    if let last = self.state.withLock({ $0.last }), last.thread == thread { return last.program }
    let program: CallingProgram = CallingProgram(thread: thread)
    let moves: Bool = program.role == .mover
    let original: CallingProgram? = moves ? program.forkedFrom : nil
    self.state.withLock { state in
      state.programs.add(program)
      if let original { state.programs.add(original) }
      if moves { state.includesMove = true }
      state.last = (thread, program)
    }
    return program
  }

  /// Notes that a program has removed the file, and does not expect its bytes to last.
  func recordRemoval(by program: CallingProgram) { self.state.withLock { $0.remover = program } }
}
