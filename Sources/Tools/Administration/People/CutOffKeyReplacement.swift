// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Trees
internal import Trust

/// Replaces the keys that a person's former credential and devices held in cut-off directories. The task that does so
/// elsewhere runs in the cluster of the credential, which may be unable to open them.
package struct CutOffKeyReplacement: Sendable {
  private let person: String
  private let client: Client

  package init(of person: String, _ client: Client) {
    self.person = person
    self.client = client
  }

  /// - Returns: one sentence for each path where a former key may still be in use.
  package func run() async -> [String] {
    var problems: [String] = []
    var directories: [(path: RemotePath, isCutOff: Bool)] = [(RemotePath(TreePath.root), false)]
    while !Task.isCancelled, let directory = directories.popLast() {
      do {
        for try await entry in self.client.list(directory.path.text) {
          guard entry.type == .directory || directory.isCutOff else { continue }
          let path: RemotePath = directory.path.appending(entry.name)
          do {
            let info: FileInfo = try await self.client.stat(path.text, followsLink: false)
            let isCutOff: Bool = directory.isCutOff || info.isCutOff
            if info.type == .directory { directories.append((path, isCutOff)) }
            if isCutOff { try await self.replaceKey(of: info, at: path.text) }
          } catch { problems.append("\(path): \(ErrorText.sentence(for: error))") }
        }
      } catch { problems.append("\(directory.path): \(ErrorText.sentence(for: error))") }
    }
    return problems
  }

  private func replaceKey(of file: FileInfo, at path: String) async throws {
    let hasKey: Bool = file.readcaps.contains(self.person)
    guard hasKey || file.readcaps.contains(where: { $0.hasPrefix("\(self.person)@") }) else { return }
    let granted: UInt8 = file.access.first { !$0.isGroup && $0.path == self.person }?.permission ?? 0
    _ = try await self.client.revoke(path, from: self.person)
    guard hasKey || granted != 0 else { return }
    try await self.client.grant(path, to: self.person, permission: hasKey ? granted | 4 : granted, withKey: hasKey)
  }
}
