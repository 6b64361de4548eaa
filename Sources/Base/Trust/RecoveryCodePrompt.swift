// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Support

/// Shows and reads recovery codes at a terminal. Never writes to a file or a pipe. All calls block.
package struct RecoveryCodePrompt: Sendable {
  private static let attemptCountMax: Int = 10
  private static let lineByteCountMax: Int = 4_096

  private let input: Int32
  private let output: Int32

  /// Nil unless standard input is a terminal.
  package static var standard: RecoveryCodePrompt? { RecoveryCodePrompt(reading: STDIN_FILENO) }

  /// Nil unless the descriptor is a terminal, and questions can be written to a terminal, too.
  init?(reading input: Int32) {
    func isWritableTerminal(_ file: Int32) -> Bool { isatty(file) == 1 && fcntl(file, F_GETFL) & O_RDWR == O_RDWR }
    guard isatty(input) == 1 else { return nil }
    let output: Int32 = isWritableTerminal(input) ? input : STDERR_FILENO
    guard isatty(output) == 1 else { return nil }
    self.input = input
    self.output = output
  }

  /// Shows a new code, and returns whether the user has retyped it.
  package func confirm(_ code: RecoveryCode) -> Bool {
    self.show(
      """
      This is your new domain's recovery code:

          \(code.text)

      Write it down, and keep it away from your machines. It is not stored anywhere, and is never shown again.
      You need it to restore a backup, and anyone who has it controls the domain.


      """)
    for _ in 0..<Self.attemptCountMax {
      self.show("Type the code from your note: ")
      guard let line: String = self.readLine(until: nil) else { break }
      if (try? RecoveryCode(parsing: line)) == code {
        self.show("\n")
        return true
      }
      self.show("That is not the same code. Compare your note with the code above.\n")
    }
    self.show("\n")
    return false
  }

  /// Asks for a code until it is well-formed; nil if the user gives up.
  func ask() -> RecoveryCode? {
    self.show("If you have the root key in a file instead of a code, press Ctrl-C, and use --root-key FILE.\n")
    for _ in 0..<Self.attemptCountMax {
      guard let line: String = self.readHiddenLine(after: "Recovery code (not shown): ") else { return nil }
      do throws(RecoveryCode.Fault) {
        return try RecoveryCode(parsing: line)
      } catch {
        self.show("That is not a recovery code: \(error).\n")
      }
    }
    return nil
  }

  private func show(_ text: String) { _ = writeAll(Array(text.utf8), to: self.output) }

  private func readHiddenLine(after question: String) -> String? {
    var usual: termios = termios()
    guard tcgetattr(self.input, &usual) == 0 else { return nil }
    // A signal would end the program with the echo turned off. So Ctrl-C only ends the line, and is raised afterwards.
    var hidden: termios = usual
    hidden.c_lflag &= ~(tcflag_t(ECHO) | tcflag_t(ISIG))
    let interrupt: UInt8 = withUnsafeBytes(of: usual.c_cc) { $0[Int(VINTR)] }
    withUnsafeMutableBytes(of: &hidden.c_cc) { $0[Int(VEOL)] = interrupt }
    guard tcsetattr(self.input, TCSANOW, &hidden) == 0 else { return nil }
    self.show(question)
    let line: String? = self.readLine(until: interrupt)
    tcsetattr(self.input, TCSANOW, &usual)
    self.show("\n")
    guard let line, line.utf8.last == interrupt else { return line }
    kill(getpid(), SIGINT)
    return nil
  }

  /// Reads up to a line end, which it drops, or up to `terminator`, which it keeps. Nil at the end of the input.
  private func readLine(until terminator: UInt8?) -> String? {
    var bytes: [UInt8] = []
    while bytes.count < Self.lineByteCountMax {
      var byte: UInt8 = 0
      let count: Int = read(self.input, &byte, 1)
      if count < 0, errno == EINTR { continue }
      guard count == 1 else { return nil }
      if byte == UInt8(ascii: "\n") { break }
      bytes.append(byte)
      if byte == terminator { break }
    }
    return String(decoding: bytes, as: UTF8.self)
  }
}
