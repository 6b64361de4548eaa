// SPDX-License-Identifier: Apache-2.0

internal import Crypto
package import Inodes
package import Trust

extension InodeRecord {
  /// The key of the inode from a readcap for this agreement key, of any epoch; nil if no readcap can be decrypted.
  package func keyFromReadcap(for agreement: AgreementPrivateKey, in domain: DomainID) -> FileKey? {
    let readcaps = self.attributes.part.readcaps
    if readcaps.isEmpty { return nil }
    let keyID = Digest32(sha256: agreement.publicKey.x963Representation)
    for readcap in readcaps where readcap.recipientKeyID == keyID {
      let context = ReadcapContext(
        domain: domain, generation: self.fileID.generation.rawValue, inode: self.fileID.inode.rawValue,
        epoch: readcap.epoch, recipient: readcap.principal)
      if let seal = try? ReadcapCiphertext(bytes: readcap.sealedKey),
        let key = try? seal.open(with: agreement, context: context),
        let opened = key.withUnsafeBytes({ FileKey(bytes: $0, epoch: readcap.epoch) })
      {
        return opened
      }
    }
    return nil
  }
}
