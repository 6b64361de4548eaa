// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient

/// Says how the limits on space of a directory change when it gets a process.
struct DelegationNotes: Sendable {
  private let directory: String
  private var notes: [String] = []

  /// Reads the limits that the caller may see. Call this before the process can start.
  init(adding process: RemotePath, hosting services: [String], _ client: Client) async {
    self.directory = process.parent?.text ?? "/"
    guard services.contains("sector"), let path = process.parent, path.parent != nil,
      let info = try? await client.stat(path.text), info.servedByGeneration == nil,
      let status = try? await client.statFilesystem(path.text)
    else { return }
    let stored = DirectoryLimits(client: client, path: path, id: info.id)
    for limit in status.limits {
      guard case .directory(let limited) = limit.scope else { continue }
      let name: String = "the limit of \(Format.size(limit.byteCountMax))B for \(limited)"
      if !stored.isOwn(limit) {
        self.notes.append("\(name) will not count files in the new cluster; limit them with 'btrpc quota set'")
      } else {
        self.notes.append("\(name) will apply separately to existing files and to those in the new cluster")
      }
    }
    let all: [SpaceLimit] = (try? await stored.cluster().spaceLimits()) ?? status.limits
    if all.contains(where: { if case .owner = $0.scope { true } else { false } }) {
      self.notes.append("the new cluster gets the limits of owners, and counts its files separately")
    }
  }

  func print() {
    for note in self.notes { CommandOutput.printNote(note, about: self.directory) }
  }
}
