// SPDX-License-Identifier: Apache-2.0

import CSimulatedSystem
import Glibc

/// A process of the simulated world.
struct SimulatedProcess: Hashable, Sendable {
  let id: Int32

  /// Starts a program, which works in the director's current directory.
  ///
  /// - Parameters:
  ///   - command: the program's path, and its arguments.
  ///   - name: its output goes to the files `name.out` and `name.err`.
  ///   - address: the address of its machine.
  init(_ command: [String], name: String, at address: String, environment: [String] = []) throws {
    let strings = { (texts: [String]) in texts.map { UnsafePointer(strdup($0)) as UnsafePointer<CChar>? } + [nil] }
    let (arguments, variables) = (strings(command), strings(environment + ["PATH=/usr/bin:/bin", "HOME=."]))
    let others = strings([command[0], address, currentDirectory(), "/dev/null", "\(name).out", "\(name).err"])
    defer { for text in arguments + variables + others { free(UnsafeMutablePointer(mutating: text)) } }
    let answer = arguments.withUnsafeBufferPointer { arguments in
      variables.withUnsafeBufferPointer { variables in
        var program = simulated_program(
          path: others[0], arguments: arguments.baseAddress, environment: variables.baseAddress, addresses: others[1],
          directory: others[2], input: others[3], output: others[4], errors: others[5])
        return simulated_start(&program)
      }
    }
    guard answer > 0 else { throw SimulationError("Cannot start \(command[0]): \(String(cString: strerror(-answer)))") }
    self.id = answer
  }

  /// Waits for the end of the process, which must be a success.
  func waitForSuccess(_ what: String) throws {
    var status: Int32 = 0
    _ = simulated_wait(self.id, -1, &status)
    guard status == 0 else { throw SimulationError("\(what) ended with status \(status)") }
  }

  /// Whether the process has ended.
  var hasEnded: Bool { simulated_wait(self.id, 0, nil) }

  /// The status as from `waitpid`; nil if the process has not ended.
  var status: Int32? {
    var status: Int32 = 0
    return simulated_wait(self.id, 0, &status) ? status : nil
  }

  /// Its memory in the real machine, in bytes.
  var memoryByteCount: Int { Int(simulated_memory(self.id)) }

  func kill() { simulated_kill(self.id) }
  /// Kills all processes of the machine, and loses some of the changes that were not synced.
  func cutPower() { simulated_power_loss(self.id) }
  func signal(_ number: Int32) { simulated_signal(self.id, number) }
  func pause() { simulated_pause(self.id) }
  func resume() { simulated_continue(self.id) }

  /// Moves the calendar clock from the right time, and lets both clocks gain so many nanoseconds in each second.
  func setClock(offset: Duration, drift: Int32) {
    simulated_set_clock(self.id, Int64(offset / .nanoseconds(1)), drift)
  }
}

private func currentDirectory() -> String {
  guard let path = getcwd(nil, 0) else { return "." }
  defer { free(path) }
  return String(cString: path)
}
