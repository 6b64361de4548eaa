// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite(
  "The connections of btrpc web", .needsMake, .needs("curl", "openssl", "python"), .timeLimit(.minutes(10)), .timed)
struct WebListenerTests {
  @Test("both servers start with files from Windows, and a client that sends first gets each refusal")
  func refusals() async throws {
    let scratch = try Scratch()
    try await Shell(directory: scratch.path, profile: "\(scratch.path)/node/profile").succeed(
      #"""
      host=\#(NodeUnderTest.newHost())
      check() { '\#(Installed.python)' '\#(Installed.clients)/python/early_answers.py' "$@"; }
      export BLOCKTREE_LOGINS=$PWD/logins
      started() { until test -s $1; do kill -0 $!; sleep 0.05; done; }
      field() { sed -n "s/.*\"$1\" *: \"\(.*\)\".*/\1/p"; }
      windows() { printf '\xef\xbb\xbf'; sed 's/$/\r/'; }
      get() { curl --silent --fail --noproxy '*' "$@"; }
      btnode init --root-key-to root-key.pem --public --trash-days 0 --dir node --listen $host:7001
      btnode run --dir node > ready & started ready
      btrpc mkdir /small; btrpc quota set /small 1M
      head -c 8M /dev/zero | btrpc put - /film
      echo text | btrpc put - /note
      cp -a node/profile saved
      for file in root.pem credential.pem key.pem profile.json; do windows < node/profile/$file > saved/$file; done
      btrpc --profile saved stat /note
      '\#(Installed.python)' -c 'import blocktree; blocktree.connect("saved").stat("/note")'

      echo correct-horse-battery | windows > password; chmod 600 password
      btrpc --json web --no-browser --password-file password > local & started local
      dav=$(field url < local | grep /dav/)
      check $dav blocktree:correct-horse-battery
      get --user "blocktree:$(cat password)" ${dav}note
      kill $!; wait $!

      openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=web -addext subjectAltName=IP:$host \
        -out trusted -keyout secret
      windows < trusted > chain; windows < secret | iconv -f utf-8 -t utf-16le > key
      password=$(btrpc --json login add /owner | field password)
      btrpc --json web --listen $host:0 --certificate chain --key key > public & started public
      SSL_CERT_FILE=trusted check https://$(field listen < public) owner:$password
      link=$(echo sesame | windows | btrpc share link /note --password-stdin 2> notes)
      grep 'only on this machine' notes
      test "$(get --cacert trusted --user :sesame $link)" = text
      get --cacert trusted --location http://$(field listen < public)/login > page; grep -i password page
      kill $!; wait $!
      """#)
  }
}
