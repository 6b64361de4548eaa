// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// The number of files and connections that this process may have open at a time.
package enum OpenFileLimit {
  /// The value that the systemd unit sets, too.
  package static let countMax: UInt = 131_072

  /// Raises the limit to ``countMax``, or as far as the system allows. Shells set 1,024, which programs from before
  /// `poll` need. A node can have as many connections, and it keeps a data file open for each GiB. If the store's log
  /// then gets no further file, the process ends.
  package static func raise() {
    let files = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
    var limit = rlimit()
    guard getrlimit(files, &limit) == 0 else { return }
    let wanted = min(limit.rlim_max, self.countMax)
    guard limit.rlim_cur < wanted else { return }
    limit.rlim_cur = wanted
    _ = setrlimit(files, &limit)
  }
}
