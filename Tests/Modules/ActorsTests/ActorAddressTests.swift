// SPDX-License-Identifier: Apache-2.0

import Actors
import Testing

@Suite("Actor addresses")
struct ActorAddressTests {
  @Test("A printed address can be parsed", arguments: ["/node1", "bt://abc/site-b/nas1", "/we@ird.7/@"])
  func actors(process: String) throws {
    for (incarnation, number) in [(1, 1), (.max, .max), (0x5f1c_0e9b, 42)] as [(UInt64, UInt64)] {
      let address = try ActorAddress(process: process, incarnation: incarnation, number: number)
      #expect(try ActorAddress(parsing: address.description) == address)
    }
    let address = try ActorAddress(process: process, incarnation: 0x5f1c_0e9b, number: 42)
    #expect(address.description == "\(process)@000000005f1c0e9b.42")
  }

  @Test(
    "Other text is not an actor's address",
    arguments: [
      "", "/node1", "/node1@", "/node1@0000000000000001", "/node1@0000000000000001.", "/node1@1.1",
      "/node1@0000000000000000.1", "/node1@0000000000000001.0", "/node1@0000000000000001.01",
      "/node1@0000000000000001.+1", "/node1@000000000000000A.1", "@0000000000000001.1", "/node1@0000000000000001.1 ",
      "/node1@00000000000000001.1", "/node1@0000000000000001.18446744073709551616",
    ])
  func noActors(text: String) {
    #expect(throws: AddressError.self) { try ActorAddress(parsing: text) }
  }

  @Test("The length of the path is limited")
  func bounds() throws {
    let path = "/" + String(repeating: "x", count: ActorLimits.processPathByteCountMax - 1)
    let longest = try ActorAddress(process: path, incarnation: .max, number: .max)
    #expect(try ActorAddress(parsing: longest.description) == longest)
    #expect(throws: AddressError.pathLength) { try ActorAddress(process: path + "x", incarnation: 1, number: 1) }
    #expect(throws: AddressError.pathLength) {
      try ActorAddress(parsing: String(repeating: "x", count: 1_000_000))
    }
  }
}
