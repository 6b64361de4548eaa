// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// Reads a file of `/proc`, whose size is unknown before it is read.
func readAll(_ path: String) throws(FUSEMountError) -> [UInt8] {
  let descriptor = open(path, O_RDONLY | O_CLOEXEC)
  guard descriptor >= 0 else { throw .system(doing: "open \(path)", errno: errno) }
  defer { close(descriptor) }
  return try readAll(descriptor, path)
}

/// Reads a descriptor to its end.
func readAll(_ descriptor: Int32, _ name: String) throws(FUSEMountError) -> [UInt8] {
  var bytes: [UInt8] = []
  var buffer = [UInt8](repeating: 0, count: 4096)
  while true {
    let count = read(descriptor, &buffer, buffer.count)
    if count < 0, errno == EINTR { continue }
    guard count >= 0 else { throw .system(doing: "read \(name)", errno: errno) }
    guard count > 0 else { return bytes }
    bytes += buffer[..<count]
  }
}
