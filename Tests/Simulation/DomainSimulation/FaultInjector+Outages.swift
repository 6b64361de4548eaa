// SPDX-License-Identifier: Apache-2.0

extension FaultInjector {
  /// Cuts all people off from all members. Random faults are too short to end the lease of an open file.
  func cutOffPeople(for length: Duration) async {
    let links: [NetworkLink] = NetworkLink.leavingPeople.flatMap { [$0, $0.reversed] }
    let isSilent = self.random.chance(70)
    await self.inject("cut all people off\(isSilent ? "" : ", and reset their connections")", for: length) {
      for link in links { link.setCut(true) }
      for link in links where !isSilent { while link.reset() {} }
      return { for link in links { link.setCut(false) } }
    }
  }
}
