// SPDX-License-Identifier: Apache-2.0

internal import Trust

extension Profile {
  /// Programs add no process to a profile that already lists this many. Users may write more into it.
  package static let addedProcessCountMax = 64

  /// Appends a starting process, or updates the addresses of a listed one. Then the client finds the domain even if the
  /// first process is gone.
  ///
  /// The change is durable when this returns. Nothing changes if the process has no addresses, or if it is new and the
  /// profile already lists ``addedProcessCountMax`` processes.
  ///
  /// - Returns: whether the profile now lists the process with these addresses.
  @discardableResult
  package static func add(_ process: Process, in directory: String) throws(ProfileError) -> Bool {
    guard !process.addresses.isEmpty else { return false }
    // Check first that the result can be read again.
    _ = try self.startingPoints([process], in: FileName.description)
    return try self.changeProcesses(directory) { processes in
      if let index = processes.firstIndex(where: process.hasSamePath) {
        processes[index].addresses = process.addresses
        return true
      }
      guard processes.count < Self.addedProcessCountMax else { return false }
      processes.append(process)
      return true
    }
  }

  /// Removes a starting process, unless it is the only one. The first process decides the profile's cluster, so another
  /// one of its directory takes its place, if one is listed.
  ///
  /// The change is durable when this returns.
  ///
  /// - Returns: false if the process is still listed.
  @discardableResult
  package static func removeUnlessOnlyProcess(at path: String, in directory: String) throws(ProfileError) -> Bool {
    try self.changeProcesses(directory) { processes in
      var rest: [Process] = processes.filter { !$0.path.utf8.elementsEqual(path.utf8) }
      guard !rest.isEmpty else { return false }
      let home: TreePath? = processes.first?.directory
      if let index = rest.firstIndex(where: { $0.directory == home }) {
        let successor: Process = rest.remove(at: index)
        rest.insert(successor, at: 0)
      }
      processes = rest
      return true
    }
  }

  private static func changeProcesses(
    _ directory: String, _ body: (inout [Process]) -> Bool
  ) throws(ProfileError) -> Bool {
    try PrivateFiles.requirePrivate(directory: directory)
    return try PrivateFiles.withLock(on: directory) { () throws(ProfileError) -> Bool in
      let file = "\(directory)/\(FileName.description)"
      let former = try ProfileDescription(readingFrom: file)
      let listed = former.processes.map { Process(path: $0.path, addresses: $0.addresses) }
      var processes = listed
      let isDone = body(&processes)
      guard processes != listed else { return isDone }
      let text: String
      do {
        text = try ProfileDescription(path: former.path, processes: processes, dns: former.dnsName).encoded()
      } catch {
        throw ProfileError(file, .malformed("\(error)"))
      }
      try PrivateFiles.write(text, to: file)
      try PrivateFiles.synchronizeDirectory(directory)
      return isDone
    }
  }
}

extension Profile.Process {
  fileprivate var directory: TreePath? { (try? TreePath(parsing: self.path))?.parent }

  /// Compares bytes: processes whose names look equal may differ.
  func hasSamePath(as other: Self) -> Bool { self.path.utf8.elementsEqual(other.path.utf8) }
}
