// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("Selections on the page", .needsMake, .needs("curl"), .timeLimit(.minutes(10)), .timed)
struct WebSelectionTests {
  @Test("a selection is downloaded as ZIP, also through a link, and is copied and moved without silent losses")
  func selections() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    try await Shell(directory: node.scratch.path, profile: "\(node.directory)/profile").succeed(
      #"""
      export BLOCKTREE_LOGINS=$PWD/logins
      btrpc user add /ann --create-profile ann
      btrpc mkdir -p /team/to/sub
      btrpc share add /team /ann
      mkdir -p trip/empty trip/sub
      head -c 1310700 /dev/urandom > trip/large
      for name in Café.txt sub/note; do echo new > trip/$name; done
      touch --date '2020-02-03 04:05:06' trip/large
      btrpc put -r trip /
      btrpc cp -r /trip /team
      btrpc login add /ann
      btrpc --json web --listen 127.0.0.1:0 >public 2>public.log &
      btrpc --json --profile ann web >own 2>own.log &
      trap 'kill $(jobs -p)' EXIT
      until test -s public -a -s own; do kill -0 $!; sleep 0.05; done
      first=$(python3 -c 'import json; print(json.load(open("own"))["url"])')
      page=$(cut -d/ -f1-3 <<< "$first")
      get() { curl -sSLk --noproxy '*' -b jar -c jar -H "Origin: $(cut -d/ -f1-3 <<< "$1")" "$@"; }
      get "$first" > answer
      # Sends a form, and waits for its job.
      act() {
        get $page/do/$1 --data "$2" > answer
        while grep -q 'id="jobs" data-live' answer; do sleep 0.05; get $page/files/team/ > answer; done
      }
      unpacks() { rm -rf out; cat > got.zip; python3 -m zipfile -e got.zip out; }

      get $page/download --data all=/team/trip/ | unpacks
      diff -r trip out
      python3 -m zipfile -l got.zip | grep 'large .*2020-02-03 04:05:06'
      get $page/download --data place=/team/trip/large | cmp - trip/large

      echo old | btrpc put - /team/to/$'Cafe\xcc\x81.txt'
      for name in note other; do echo old | btrpc put - /team/to/sub/$name; done
      act copy-to 'all=/team/trip/&open=/team'
      grep 'value="/team/to"' answer
      get "$page/do/copy-to?place=/team/trip/large&to=/team/to" > answer
      act copy-to 'all=/team/trip/&to=/team/to'
      grep '2 names exist' answer
      test "$(btrpc ls /team/to | wc -l)" = 2
      act copy-to 'all=/team/trip/&to=/team/to&conflict=skip'
      btrpc cat /team/to/large | cmp - trip/large
      act copy-to 'place=/team/trip/sub&to=/team/to&conflict=keep-both'
      test "$(btrpc cat /team/to/sub/note '/team/to/sub (2)/note' | xargs)" = 'old new'
      act move-to 'all=/team/trip/&except=/team/trip/large&to=/team/to&conflict=replace'
      test "$(btrpc cat /team/to/sub/{note,other} /team/to/$'Cafe\xcc\x81.txt' | xargs)" = 'new old new'
      test "$(btrpc ls /team/trip)" = large

      btrpc mkdir /team/trip/closed
      btrpc share add /team/trip/closed /owner
      for name in beside trip/closed/file; do echo SECRET | btrpc put - /team/$name; done
      btrpc ln -s ../beside /team/trip/out
      act copy-to 'place=/team/trip&to=/team/to'
      grep 'incomplete.*1 failed.*trip/closed' answer
      btrpc stat /team/to/trip/large

      link=$(btrpc --profile ann share link /team/trip)
      for form in all=/ 'place=/large&place=/closed'; do
        get "$link?zip" --data "$form" | unpacks
        cmp out/large trip/large
        grep closed 'out/NOT IN THIS ARCHIVE.txt'
        rm out/large
        (! grep -rE 'SECRET|team' out)
      done
      # A visitor cannot tell a hidden name from a vanished file.
      for name in out closed/file closed/missing missing; do
        fails_with curl: get "$link?zip" --data "place=/large&place=/$name" -o got.zip
        (! grep -aE 'SECRET|/team' got.zip)
      done
      get "$link?zip" --data place=/large | cmp - trip/large

      # A nested share is copied only to places without further readers.
      btrpc user add /bob --create-profile bob
      btrpc share add /team /bob
      btrpc mkdir -p /team/{a,b}/gifts /team/narrow /team/twins
      for name in a/gifts narrow; do btrpc share add /team/$name /ann; done
      for name in gifts/secret one two; do echo new | btrpc put - /team/a/$name; done
      act copy-to 'place=/team/a/gifts&to=/team/b&conflict=replace'
      grep 'other users could read' answer
      fails_with 'could read' btrpc cp -r /team/a/gifts /team/b
      btrpc ls /team/b/gifts | diff /dev/null -
      fails_with 'could read' btrpc --profile ann cp -r /team/a /team/c
      test "$(btrpc ls /team/c | xargs)" = 'one two'
      btrpc --profile ann cp -r /team/a /team/narrow

      # "Replace" covers only the names in the question.
      form='place=/team/a/one&place=/team/a/two&to=/team/b'
      asked() { grep -oP 'name="asked" value="\K\w+' answer; }
      echo old | btrpc put - /team/b/one
      act move-to "$form"
      echo late | btrpc put - /team/b/two
      act move-to "$form&conflict=replace&asked=$(asked)"
      test "$(btrpc cat /team/b/two)" = late
      act move-to "$form&conflict=replace&asked=$(asked)"
      test "$(btrpc cat /team/b/two)" = new

      # A form for a vanished name leaves its other Unicode form alone.
      for name in $'\xc3\xa9' $'e\xcc\x81'; do echo twin | btrpc put - /team/twins/$name; done
      for action in remove remove move; do act $action 'place=/team/twins/%25C3%25A9&sure=1&permanent=1&name=x'; done
      test "$(btrpc ls /team/twins | wc -l)" = 1
      btrpc stat /team/twins/$'e\xcc\x81'
      """#)
    _ = try await process.stop()
  }
}
