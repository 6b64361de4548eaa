// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bytes"
	"context"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"strings"

	"google.golang.org/grpc/codes"
)

// A repeatedSource yields the same bytes after each restart, or fails. It compares checksums, because a file can
// change, and a wrapper can inherit a Seek that does not rewind it.
type repeatedSource struct {
	source io.Reader
	seeker io.Seeker
	start  int64
	// The expected length; nil if it is unknown.
	byteCount *uint64
	// The source's changeStamp before the first read.
	stamp string
	// The bytes that this attempt has read, and those that the longest attempt has read.
	present, longest prefix
	// Whether the source has ended after the longest prefix.
	hasEnded bool
}

// A prefix identifies the first bytes of a source.
type prefix struct {
	length   int64
	checksum uint32
}

func newRepeatedSource(source io.Reader) *repeatedSource {
	result := &repeatedSource{source: source, stamp: changeStamp(source)}
	if seeker, ok := source.(io.Seeker); ok {
		// Pipes are files that do not seek.
		if start, err := seeker.Seek(0, io.SeekCurrent); err == nil {
			result.seeker, result.start = seeker, start
		}
	}
	if length := remainingLength(source, result.start); length >= 0 {
		byteCount := uint64(length)
		result.byteCount = &byteCount
	}
	return result
}

// isInMemory reports whether a source can always seek, and never blocks.
func isInMemory(source io.Reader) bool {
	switch source.(type) {
	case *bytes.Reader, *strings.Reader:
		return true
	}
	return false
}

// remainingLength returns the length of a source from its present position on; negative if it is unknown.
func remainingLength(source io.Reader, position int64) int64 {
	switch source := source.(type) {
	case interface{ Len() int }:
		return int64(source.Len())
	case *io.SectionReader:
		return source.Size() - position
	case *File:
		return source.info.Size() - position
	case fs.File:
		if info, err := source.Stat(); err == nil && info.Mode().IsRegular() {
			return info.Size() - position
		}
	}
	return -1
}

// restart has the next Read begin anew.
func (s *repeatedSource) restart() error {
	s.present = prefix{}
	if s.seeker == nil {
		return newSourceError("cannot be read again")
	}
	_, err := s.seeker.Seek(s.start, io.SeekStart)
	return err
}

// verify fails if a source that was read to its end has other content now.
func (s *repeatedSource) verify(ctx context.Context) error {
	if s.seeker == nil || s.stamp != "" && s.stamp == changeStamp(s.source) {
		return nil
	}
	// A wrapper whose Seek has not followed its reads is a stream.
	if position, err := s.seeker.Seek(0, io.SeekCurrent); err == nil && position != s.start+s.present.length {
		return nil
	}
	err := s.restart()
	for err == nil {
		_, err = readPiece(ctx, s)
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// changeStamp returns a text that changes with the content of a source; empty if only reading can tell.
func changeStamp(source io.Reader) string {
	switch source := source.(type) {
	case *strings.Reader, *File:
		return "constant"
	case *os.File:
		if info, err := source.Stat(); err == nil && info.Mode().IsRegular() {
			return fileStamp(info)
		}
	}
	return ""
}

func (s *repeatedSource) Read(buffer []byte) (int, error) {
	if s.present.length < s.longest.length {
		return s.repeat(buffer)
	}
	if s.hasEnded {
		return 0, io.EOF
	}
	count, err := s.source.Read(buffer)
	s.present.add(buffer[:count])
	s.longest, s.hasEnded = s.present, err == io.EOF
	return count, err
}

// repeat reads bytes that an earlier attempt has read.
func (s *repeatedSource) repeat(buffer []byte) (count int, err error) {
	count, err = io.LimitReader(s.source, s.longest.length-s.present.length).Read(buffer)
	s.present.add(buffer[:count])
	if (err == io.EOF || s.present.length == s.longest.length) && s.present != s.longest {
		return 0, newSourceError("has other content now")
	}
	s.hasEnded = s.hasEnded || err == io.EOF
	return count, err
}

func (p *prefix) add(data []byte) {
	p.length += int64(len(data))
	p.checksum = crc32.Update(p.checksum, crc32.IEEETable, data)
}

func newSourceError(problem string) *Error {
	return &Error{
		Code:    codes.Unavailable,
		Message: "the upload was interrupted, and the source " + problem + ": begin anew, or upload a file",
	}
}
