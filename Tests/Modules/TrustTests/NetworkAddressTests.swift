// SPDX-License-Identifier: Apache-2.0

import Testing
import Trust

@Suite("Mistyped addresses")
struct NetworkAddressTests {
  @Test("The error shows the correct form of the address")
  func advice() {
    let form = "an address is HOST:PORT, with an IPv6 address in brackets"
    let cases = [
      "::1:7777": "an IPv6 address needs brackets, as in [::1]:7777",
      "fe80::1:7001": "an IPv6 address needs brackets, as in [fe80::1]:7001",
      "fe80::1": "an IPv6 address needs brackets, as in [fe80::1]:7777",
      "::1": "an IPv6 address needs brackets, as in [::1]:7777",
      "example.org": form, "[::1]": form, "example.org:x": form, "": form,
    ]
    for (text, advice) in cases {
      #expect(NetworkAddress.advice(on: text) == advice, "\(text)")
      #expect(throws: TrustError.self, "\(text)") { try NetworkAddress(parsing: text) }
    }
  }
}
