// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Trees
internal import Trust

/// Makes a command concern one device of a person, instead of the person.
struct DeviceOption: ParsableArguments {
  @Option(
    name: .customLong("device"),
    help: ArgumentHelp("A device of the user, such as laptop. It acts as the user.", valueName: "name"))
  var name: String?

  /// The credential that a command issues.
  struct Target {
    let path: RemotePath
    var claim: DeviceClaim?
    /// The devices of a person whose credential is about to be replaced.
    var formerDevices: [DeviceClaim] = []

    /// Names the devices that were removed because their person has new keys.
    func warnOfRemovedDevices(after package: JoinPackage) {
      let removed: [DeviceClaim] = self.formerDevices.filter {
        !$0.belongs(to: package.credential.claims, formerSerial: nil)
      }
      DeviceOption.reportRemoval(of: removed, with: self.path)
    }
  }

  func target(for person: RemotePath, _ terms: CredentialTerms, _ client: Client) async throws -> Target {
    let devices: Devices = Devices(client)
    guard let name else {
      return Target(path: person, formerDevices: terms.replace ? (try? await devices.list(of: person.text)) ?? [] : [])
    }
    let claim: DeviceClaim = try await devices.claim(named: name, of: person.text)
    return Target(path: RemotePath(claim.path), claim: claim)
  }

  static func reportRemoval(of devices: [DeviceClaim], with person: RemotePath) {
    if devices.isEmpty { return }
    let names: String = devices.map(\.name).joined(separator: ", ")
    CommandOutput.printError(Terminal.escaped("btrpc: \(person): these devices and logins are removed, too: \(names)"))
  }
}
