// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing

extension OtherLanguageTests {
  /// Tests programs that were made for any server.
  @Suite("Tools for any gRPC or HTTP/2 server")
  struct PlainToolTests {
    let scene: Scene

    init() throws { self.scene = try Scene.current }

    private var person: (certificate: String, key: String) {
      let profile = "\(self.scene.directory)/node/profile"
      return ("\(profile)/credential.pem", "\(profile)/key.pem")
    }

    @Test("grpcurl makes typed calls with the schema alone", .needs("grpcurl"))
    func grpcurl() async throws {
      try await withClient(self.scene.owner) { client in
        try await client.makeDirectory("/grpcurl")
        try await client.write(Array("for grpcurl\n".utf8), to: "/grpcurl/file")
      }
      let end = try await Program.run(
        Installed.grpcurl,
        [
          "-cacert", "\(self.scene.directory)/node/root.pem", "-cert", self.person.certificate, "-key", self.person.key,
          "-servername", self.scene.dnsName("/node1"), "-import-path", Installed.schema, "-proto",
          "blocktree/v1/filesystem.proto", "-d", #"{"path": "/grpcurl/file"}"#, self.scene.address,
          "blocktree.v1.FilesystemService/Read",
        ])
      let data = Data("for grpcurl\n".utf8).base64EncodedString()
      #expect(end.status == 0 && end.output.contains(#""data": "\#(data)""#), "\(end.errors)")
    }

    @Test("h2load gets an answer to each of its requests, on several connections", .needs("h2load"))
    func h2load() async throws {
      // An empty gRPC message: no flags, and a length of 0.
      let message = "\(self.scene.directory)/empty-message"
      try Data(repeating: 0, count: 5).write(to: URL(filePath: message))
      let end = try await Program.run(
        "h2load",
        [
          "--requests=20000", "--clients=4", "--max-concurrent-streams=32", "--data=\(message)",
          "--header=content-type: application/grpc", "--header=te: trailers",
          "https://\(self.scene.address)/grpc.health.v1.Health/Check",
        ])
      #expect(end.output.contains("20000 succeeded, 0 failed, 0 errored, 0 timeout"), "\(end.output)\(end.errors)")
    }
  }
}
