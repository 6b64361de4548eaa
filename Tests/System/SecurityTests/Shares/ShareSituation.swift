// SPDX-License-Identifier: Apache-2.0

/// The situations that random histories must reach, so that no promise holds only because it was never tried.
enum ShareSituation: CaseIterable {
  case consentRefused, ownFileLeft, foreignFileLeft, foreignDirectoryLeft, foreignShareEnded, leftByExchange
  case leftByRestoring, leftWithoutOwner, leftWithDormantGrant, leftWithDormantKey, movedBack, removedAfterLeaving
  case sharedAgain, automaticShareDissolved, ordinaryShareNested, movedBetweenShares
  case itemOpen, itemOpenInLaterShare, itemClosedToNewcomer, itemClosedToFormerRestorer, versionClosed
  case restored, restoringRefused, linkRestored, linkRestoringRefused, closedItemMoved, closedItemRemoved
  case foreignFileSaved, savedWithVersions, savedWithDormantGrant, savedWithDormantKey, trashDisplaced, trashSpared
  case accessGiven, accessDenied, accessByOtherName, ownDirectoryUnreachable, linkOpens, linkClosed
  case versionThinned, colleaguesVersionKept, handoverWithoutRoom, ownItemDisplaced, foreignItemDisplaced, writeRefused
  case handedOver, handoverRaced, handoverRestarted, fileFreed, itemFreed, itemLeftToExpire

  /// The situations that a few seeds must reach.
  static let common: [Self] = [
    .consentRefused, .foreignFileLeft, .foreignDirectoryLeft, .movedBack, .itemOpen, .itemClosedToNewcomer,
    .foreignFileSaved, .accessGiven, .accessDenied, .linkOpens, .linkClosed, .handedOver, .fileFreed,
    .versionThinned, .colleaguesVersionKept,
  ]
}
