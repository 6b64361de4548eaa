// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import HTTPTypes
import Testing
import Web

@Suite("Statuses and headers of responses")
struct ResponseHeadTests {
  @Test("A busy node asks for a retry, and a fixed limit does not")
  func limits() {
    #expect(HTTPResponse.Status(BlocktreeError(code: .resourceExhausted, reason: .busy, message: "")).code == 503)
    #expect(
      HTTPResponse.Status(BlocktreeError(code: .resourceExhausted, reason: .limitReached, message: "")).code == 507)
  }

  @Test("A download has a plain name, which cannot leave its quotation marks")
  func names() {
    let header: String = ContentDisposition.header("inline", "a \"\u{301};\\\r\n.txt")
    #expect(header == #"inline; filename="a ______.txt"; filename*=UTF-8''a%20%22%CC%81%3B%5C%0D%0A.txt"#)
  }
}
