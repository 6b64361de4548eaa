// SPDX-License-Identifier: Apache-2.0

import Glibc
import Node
import Testing

@Suite("The limit of open files")
struct OpenFileLimitTests {
  @Test("A process may open many files, whatever the shell has set")
  func raising() {
    let files = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
    var limit = rlimit()
    #expect(getrlimit(files, &limit) == 0)
    let wanted = min(limit.rlim_max, OpenFileLimit.countMax)
    // Only one less, because other tests run in this process.
    limit.rlim_cur = wanted - 1
    #expect(setrlimit(files, &limit) == 0)
    OpenFileLimit.raise()
    #expect(getrlimit(files, &limit) == 0)
    #expect(limit.rlim_cur == wanted)
  }
}
