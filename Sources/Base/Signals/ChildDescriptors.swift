// SPDX-License-Identifier: Apache-2.0

package import Glibc

/// The file descriptors of child processes.
///
/// NIO opens its sockets without close-on-exec. A child that inherited them would keep connections open and addresses
/// in use after this program has ended.
package enum ChildDescriptors {
  private typealias CloseFrom = @convention(c) (UnsafeMutablePointer<posix_spawn_file_actions_t>, Int32) -> Int32

  /// Up to this number, unused descriptors below a kept one are closed, too: another thread may be about to use them.
  private static let unusedNumberMax: Int32 = 1_024

  /// The descriptors that this program has got from its parent. Read this before the program opens anything.
  package static let inherited = Self.openDescriptors()

  /// Makes a child close all descriptors except the three standard ones and `kept`. Add this after all other actions.
  package static func closeAll(except kept: Set<Int32> = [], in actions: inout posix_spawn_file_actions_t) {
    let first = STDERR_FILENO + 1
    let end = max(first, (kept.max() ?? 0) + 1)
    let unused = first..<min(end, Self.unusedNumberMax)
    for descriptor in Self.openDescriptors().union(unused).subtracting(kept) where descriptor >= first {
      posix_spawn_file_actions_addclose(&actions, descriptor)
    }
    // This also closes the descriptors that other threads open until the child starts. It needs glibc 2.34.
    guard let function = dlsym(nil, "posix_spawn_file_actions_addclosefrom_np") else { return }
    _ = unsafeBitCast(function, to: CloseFrom.self)(&actions, end)
  }

  /// Empty if `/proc` is not mounted.
  private static func openDescriptors() -> Set<Int32> {
    guard let directory = opendir("/proc/self/fd") else { return [] }
    defer { closedir(directory) }
    var descriptors: Set<Int32> = []
    while let entry = readdir(directory) {
      // An entry is shorter than its type, so do not copy the name as a whole.
      guard let name = entry.pointer(to: \.d_name),
        let descriptor = Int32(String(cString: UnsafeRawPointer(name).assumingMemoryBound(to: CChar.self)))
      else { continue }
      descriptors.insert(descriptor)
    }
    return descriptors.subtracting([dirfd(directory)])
  }
}
