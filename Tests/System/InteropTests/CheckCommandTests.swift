// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing
import Trust

/// Finds and removes names that lead nowhere, as users do.
@Suite("btrpc check", .needsMake, .serialized, .scene(), .timeLimit(.minutes(10)), .timed)
struct CheckCommandTests {
  private let scene: Scene
  private let scratch: Scratch

  init() throws {
    self.scene = try Scene.current
    self.scratch = try Scratch()
  }

  private var owner: Shell { Shell(directory: self.scratch.path, profile: "\(self.scene.directory)/node/profile") }
  private var alice: Shell { Shell(directory: self.scratch.path, profile: "\(self.scene.directory)/alice") }

  /// A profile with the node's own credential. A filesystem service may remove any inode, and is trusted to remove its
  /// name, too. This test does not.
  private func nodeProfile() throws -> String {
    let (node, profile) = ("\(self.scene.directory)/node", "\(self.scratch.path)/node1")
    let manager = FileManager.default
    try manager.copyItem(atPath: "\(node)/profile", toPath: profile)
    try manager.removeItem(atPath: "\(profile)/key.pem")
    try manager.copyItem(atPath: "\(node)/key.pem", toPath: "\(profile)/key.pem")
    let credential = try CredentialFile(bytes: Array(Data(contentsOf: URL(filePath: "\(node)/credential"))))
    let pem = credential.chain.certificates.map { certificate in
      let text = Data(certificate).base64EncodedString(options: [.lineLength64Characters, .endLineWithLineFeed])
      return "-----BEGIN CERTIFICATE-----\n\(text)\n-----END CERTIFICATE-----\n"
    }
    try pem.joined().write(toFile: "\(profile)/credential.pem", atomically: true, encoding: .utf8)
    for name in ["authority.pem", "authority-key.pem"] { try? manager.removeItem(atPath: "\(profile)/\(name)") }
    let description = try String(contentsOfFile: "\(profile)/profile.json", encoding: .utf8)
    try description.replacing("\"/owner\"", with: "\"/node1\"")
      .write(toFile: "\(profile)/profile.json", atomically: true, encoding: .utf8)
    return profile
  }

  private struct Finding: Decodable, Hashable {
    var path: String
    var type: String?
    var problem: String
    var isRemoved: Bool?
  }

  @Test("'btrpc check' reports names that lead nowhere, says what to do, and removes them on request")
  func lostNames() async throws {
    try await self.owner.succeed(
      """
      btrpc mkdir -p -m 0777 /lost/deep/er /lost/kept
      btrpc chmod 0777 /lost /lost/deep
      for number in $(seq 40); do btrpc mkdir /lost/kept/$number; done
      echo 1 | btrpc put - /lost/file
      echo 2 | btrpc put - /lost/kept/file
      btrpc ln -s nowhere /lost/kept/link
      btrpc check /lost | grep --quiet '^47 names checked: nothing is wrong$'
      """)
    let node = try self.nodeProfile()
    try await self.owner.succeed(
      """
      for path in /lost/file /lost/deep/er; do
        inode=$(btrpc --json stat $path | sed -n 's/.*"id" : "1:\\([0-9]*\\)".*/\\1/p')
        btrpc --profile \(node) rpc blocktree.v1.SectorService/Commit \
          "{\\"removals\\": [{\\"generation\\": 1, \\"inode\\": $inode}]}"
      done
      """)
    let found = try await self.alice.run("btrpc check /lost")
    #expect(found.status == 1)
    let lines = found.output.split(separator: "\n").sorted()
    #expect(lines.count == 3)
    #expect(lines.contains("47 names checked: 2 leading nowhere"), "\(found)")
    #expect(lines.filter { $0.contains("leads nowhere") && $0.contains("btrpc rm") }.count == 2, "\(found)")

    let missing: Set<Finding> = [
      Finding(path: "/lost/file", type: "file", problem: "missing"),
      Finding(path: "/lost/deep/er", type: "directory", problem: "missing"),
    ]
    let listed = try await self.alice.run("btrpc --json check /lost")
    #expect(listed.status == 1)
    #expect(try Set(JSONDecoder().decode([Finding].self, from: Data(listed.output.utf8))) == missing)
    // Check the name itself.
    #expect(try await self.alice.run("btrpc check /lost/file").status == 1)

    // `btrpc rm` removes such a name like any other.
    try await self.alice.succeed("btrpc rm -r /lost/deep")
    let removed = try await self.alice.run("btrpc check --remove /lost")
    #expect(removed.status == 0 && removed.output.contains("1 removed"), "\(removed)")
    try await self.owner.succeed(
      """
      btrpc check | grep --quiet 'nothing is wrong'
      btrpc rm -r /lost
      """)
    let nothing = try await self.owner.run("btrpc check /lost")
    #expect(nothing.status == 1 && nothing.errors.contains("the file does not exist"))
  }
}
