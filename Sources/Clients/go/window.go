// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io"
)

const (
	// pieceByteCount is how much one message holds: this size gives the best throughput.
	pieceByteCount = 128 << 10
	// windowByteCount limits the unconfirmed bytes of an upload. A process can wait for 16 MiB before it confirms any.
	windowByteCount = 24 << 20
)

// A sendWindow holds the bytes of an upload that were read from its source, and may be needed again.
type sendWindow struct {
	source *repeatedSource
	// The bytes from start to end. Only the last piece of the source is short.
	pieces     [][]byte
	start, end uint64
	hasEnded   bool
	// Whether to check at the end of the source that it has not changed.
	mustVerify bool
}

// part returns the data of the message at a position, which must be 0, or lie between the released bytes and end.
func (w *sendWindow) part(ctx context.Context, position uint64) (data []byte, isLast bool, err error) {
	if position < w.start {
		if err := w.source.restart(); err != nil {
			return nil, false, err
		}
		*w = sendWindow{source: w.source}
	}
	if position == w.end && !w.hasEnded {
		piece, err := readPiece(ctx, w.source)
		if w.hasEnded = err == io.EOF; w.hasEnded && w.mustVerify {
			err = w.source.verify(ctx)
		}
		if err != nil && err != io.EOF {
			return nil, false, err
		}
		w.pieces, w.end = append(w.pieces, piece), w.end+uint64(len(piece))
	}
	if position < w.end {
		data = w.pieces[(position-w.start)/pieceByteCount][position%pieceByteCount:]
	}
	return data, w.hasEnded && position+uint64(len(data)) == w.end, nil
}

// release drops the pieces before a position.
func (w *sendWindow) release(position uint64) {
	for w.start+pieceByteCount <= position {
		w.pieces[0] = nil
		w.pieces, w.start = w.pieces[1:], w.start+pieceByteCount
	}
}

// readPiece reads the data of one message. Unlike io.ReadFull, it returns the source's own error, so that io.EOF is
// the only sign of a complete source.
func readPiece(ctx context.Context, source io.Reader) ([]byte, error) {
	piece, length := make([]byte, pieceByteCount), 0
	for length < len(piece) && ctx.Err() == nil {
		count, err := source.Read(piece[length:])
		length += count
		if err != nil {
			return piece[:length], err
		}
	}
	return piece[:length], ctx.Err()
}
