// SPDX-License-Identifier: Apache-2.0

import Testing
import btrpc

@Suite("Opening the page over SSH")
struct SSHTunnelAdviceTests {
  private static let page = "http://127.0.0.1:43619/?token=x"

  private static func advice(_ connection: String) -> [String]? {
    SSHTunnelAdvice(["USER": "ann", "SSH_CONNECTION": connection])?.advice(for: self.page)
  }

  @Test("The user gets a command with this machine's address, or the one given to ssh")
  func command() throws {
    let advice = try #require(Self.advice("10.0.0.9 50022 10.0.0.1 22"))
    #expect(advice[1] == "  ssh -L 43619:127.0.0.1:43619 ann@10.0.0.1")
    // The address may have been translated on the way.
    #expect(advice[2] == "If 10.0.0.1 cannot be reached from there, use the address that you gave to ssh.")
    #expect(Self.advice("fd00::9 50022 fd00::1 2222")?[1] == "  ssh -p 2222 -L 43619:127.0.0.1:43619 ann@fd00::1")
  }

  @Test("Without SSH there is no such command")
  func without() {
    #expect(SSHTunnelAdvice(["USER": "ann"]) == nil)
    #expect(SSHTunnelAdvice(["USER": "ann", "SSH_CONNECTION": "damaged"]) == nil)
    #expect(SSHTunnelAdvice(["USER": "ann", "SSH_CONNECTION": "a 1 b 22"])?.advice(for: "http://localhost/") == [])
  }
}
