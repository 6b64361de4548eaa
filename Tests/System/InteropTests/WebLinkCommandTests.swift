// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("Links over HTTPS", .needsMake, .needs("curl"), .timeLimit(.minutes(10)), .timed)
struct WebLinkCommandTests {
  @Test("a link serves its folder and nothing else, until it is withdrawn or its maker loses access")
  func links() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    try await Shell(directory: node.scratch.path, profile: "\(node.directory)/profile").succeed(
      #"""
      export BLOCKTREE_LOGINS=$PWD/logins
      ann() { btrpc --profile ann "$@"; }
      get() { curl --silent --insecure --noproxy '*' --path-as-is "$@"; }
      is() { test "$(get --output answer --write-out '%{http_code}' "${@:2}")" = $1; }
      btrpc user add /ann --create-profile ann
      btrpc mkdir -p /team/trip/sub /team/trip/closed
      btrpc share add /team /ann
      btrpc share add /team/trip/closed /owner
      for file in trip/sub/note trip/page.html trip/$'\xc3\xa9'; do echo public | btrpc put - /team/$file; done
      for file in beside trip/closed/file; do echo SECRET | btrpc put - /team/$file; done
      btrpc ln -s /team/beside /team/trip/out
      btrpc login add /ann
      btrpc --json web --listen 127.0.0.1:0 >served 2>web.log &
      until test -s served; do kill -0 $!; sleep 0.05; done

      folder=$(ann share link /team/trip)
      is 200 $folder
      grep page.html answer
      (! grep -E 'team|/out\b' answer)
      test "$(get --range 1-3 $folder/sub/note)" = ubl
      test "$(get $folder/e%CC%81)" = public
      get --head $folder/page.html | grep -i '^content-disposition: attachment'
      for path in ../beside %2e%2e/beside ..%2fbeside out closed/file; do is 404 $folder/$path; done
      is 405 --request DELETE $folder/sub/note
      test "$(get --location --data place=/sub/note "$folder?zip")" = public
      for path in out closed/file; do is 404 --data place=/$path "$folder?zip"; done
      is 400 --data place=/../beside "$folder?zip"
      is 200 --data all=/ "$folder?zip"
      (! grep -aE 'SECRET|team' answer)
      is 200 "$folder?archive"
      test "$(tar -xOf answer trip/sub/note)" = public
      (! grep -aE 'SECRET|team' answer)

      file=$(echo sesame | ann share link /team/trip/sub/note --password-stdin)
      echo replaced | btrpc put - /team/trip/sub/note
      is 401 $file
      is 401 --data place=/ "$file?zip"
      is 401 --user :wrong $file
      test "$(get --user :sesame $file)" = replaced
      is 303 --cookie-jar jar --data password=sesame $file
      is 200 --cookie jar $file
      get --data password= --output /dev/null --write-out '%{http_code}\n' "$file?[1-30]" | grep 429
      btrpc share unlink $file
      is 404 --cookie jar $file
      (! btrpc share unlink $file)

      # The download waits for its reader, and is larger than all buffers on the way.
      truncate --size 48M large
      btrpc put large /team/large
      large=$(ann share link /team/large)
      { get $large || touch broken; } | { head -c 1; ann share unlink $large; sleep 1; cat; } >/dev/null
      test -e broken

      btrpc share remove /team /ann
      is 404 $folder/sub/note
      btrpc share links | grep 'no access'
      kill $!
      """#)
    _ = try await process.stop()
  }

  @Test("each download has one whole version of a file that is being replaced, and a long PROPFIND is complete")
  func replaced() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    try await Shell(directory: node.scratch.path, profile: "\(node.directory)/profile").succeed(
      #"""
      export BLOCKTREE_LOGINS=$PWD/logins
      btrpc user add /ann --create-profile ann
      mkdir many; (cd many; touch $(seq 200))
      btrpc mkdir -p /team/d; btrpc share add /team /ann; btrpc put -r many /team
      head -c 2000 /dev/zero | tr '\0' a > a; head -c 300000 /dev/zero | tr '\0' b > b
      btrpc put a /team/d/f
      password=$(btrpc --json login add /ann | sed -nE 's/.*"password" *: *"([^"]*)".*/\1/p')
      btrpc --json web --listen 127.0.0.1:0 >served 2>web.log &
      server=$!
      until test -s served; do kill -0 $server; sleep 0.05; done
      link=$(btrpc --profile ann share link /team/d)
      dav=${link%/s/*}/dav/team
      get() { curl --silent --show-error --fail --fail-early --insecure --noproxy '*' --user "ann:$password" "$@"; }

      (until test -e done; do get --upload-file '{b,a,b,a,b,a,b,a}' $dav/d/f; done) &
      saver=$!
      mkdir whole ends tar
      get --output 'whole/dav#1' "$dav/d/f?[1-40]" --output 'whole/link#1' "$link/f?[1-40]"
      get --range -1500 --output 'ends/#1' "$dav/d/f?[1-40]"
      get --output 'tar/#1' "$link?archive&[1-20]"
      touch done; wait $saver
      for file in tar/*; do tar -xOf $file d/f > whole/${file#tar/}; done
      for file in whole/*; do cmp --silent $file a || cmp $file b; done
      for file in ends/*; do cmp --silent $file <(tail -c 1500 a) || cmp $file <(tail -c 1500 b); done

      names="<propfind xmlns='DAV:'><prop><a xmlns='$(head -c 16000 b)'/></prop></propfind>"
      get --request PROPFIND --header 'Depth: 1' --data "$names" $dav/many/ | grep -o 'many/[0-9]*<' | sort > listed
      (echo 'many/<'; seq --format 'many/%g<' 200) | sort | diff listed -
      kill $server
      """#)
    _ = try await process.stop()
  }

  @Test("a link stops at each nested share, and WebDAV does not replace a share")
  func nestedShares() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    try await Shell(directory: node.scratch.path, profile: "\(node.directory)/profile").succeed(
      #"""
      export BLOCKTREE_LOGINS=$PWD/logins
      is() { test "$(curl --silent --insecure --noproxy '*' -o answer --write-out '%{http_code}' "${@:2}")" = $1; }
      for person in ann bob; do btrpc user add /$person --create-profile $person; done
      btrpc mkdir -p /team/p/hr /team/p/same /team/new /team/old
      for folder in /team /team/p/same; do btrpc share add $folder /ann /bob; done
      btrpc share add /team/p/hr /ann
      echo SECRET | btrpc put - /team/p/hr/pay
      echo public | btrpc put - /team/p/same/note
      password=$(btrpc --json login add /ann | sed -nE 's/.*"password" *: *"([^"]*)".*/\1/p')
      btrpc --json web --listen 127.0.0.1:0 >served 2>web.log &
      until test -s served; do kill -0 $!; sleep 0.05; done

      link=$(btrpc --profile ann share link /team/p)
      is 404 $link/same/note
      btrpc share remove /team /bob
      for path in hr/ hr/pay 'hr/pay?preview' 'hr?zip'; do is 404 "$link/$path"; done
      for kind in zip archive; do
        is 200 "$link?$kind"
        (! grep -aE 'SECRET|hr/pay' answer)
      done
      is 200 $(btrpc --profile ann share link /team/p/hr)/pay

      dav() { is $1 --user "ann:$password" --request $2 --header "Destination: /dav$3" ${link%/s/*}/dav/team/new; }
      for method in COPY MOVE; do
        for target in /team/p/hr /team/p; do
          dav 409 $method $target
          grep 'shared folder' answer
        done
        dav 204 $method /team/old
      done
      kill $!
      """#)
    _ = try await process.stop()
  }
}
