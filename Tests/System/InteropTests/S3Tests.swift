// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Follows docs/mount.md.
@Suite(
  "S3", .needsMake, .needs("mounts", "curl", "recent-rclone"), .scene(), .timeLimit(.minutes(15)), .timed)
struct S3Tests {
  @Test("rclone serves a mounted folder to S3 clients")
  func mountedFolder() async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let path = ProcessInfo.processInfo.environment["PATH"] ?? ""
    try await Shell(directory: scratch.path, profile: "\(Scene.current.directory)/node/profile").succeed(
      #"""
      rclone=$(PATH='\#(Installed.path(".build/conda/rclone/bin")):\#(path)' command -v rclone)
      export XDG_STATE_HOME=$PWD/state RCLONE_CONFIG=/dev/null
      btrpc mkdir /buckets
      mkdir buckets
      trap 'btrpc umount --force buckets' EXIT
      btrpc mount /buckets buckets
      RCLONE_AUTH_KEY='"blocktree,the-secret"' "$rclone" serve s3 buckets --addr 127.0.0.1:0 --dir-cache-time 0s &> log &
      until url=$(grep --only-matching 'http://127[0-9.:]*' log); do kill -0 $!; sleep 0.05; done
      unset AWS_CA_BUNDLE
      signed() {
        curl --silent --show-error --fail --aws-sigv4 aws:amz:us-east-1:s3 --user blocktree:the-secret \
          --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$@"
      }

      head -c 6000000 /dev/urandom > large
      # If the upload hangs, the stacks of both rclones show whether they wait for the mount.
      timeout --signal QUIT 600 "$rclone" copyto large :s3:photos/2026/large --s3-upload-cutoff 5M \
        --s3-provider Rclone --s3-endpoint $url --s3-access-key-id blocktree --s3-secret-access-key the-secret ||
        { grep '' /proc/$!/task/*/wchan; kill -QUIT $!; sleep 2; cat log; exit 1; } >&2
      btrpc cat /buckets/photos/2026/large | cmp - large
      echo elsewhere | btrpc put - /buckets/photos/2026/note
      test "$(signed --range 4- $url/photos/2026/note)" = where
      fails_with 'error: 40[03]' curl --silent --show-error --fail $url/photos/2026/note
      signed --request DELETE $url/photos/2026/large
      test "$(btrpc ls /buckets/photos/2026)" = note
      kill $!
      wait $! || true
      """#)
  }
}
