// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io"
)

// Create stores a file from what is written to the result, as [Client.Upload] does. Close it to finish the file, and
// check the error of Close. To give the file up, cancel the context first.
func (c *Client) Create(ctx context.Context, path string) io.WriteCloser {
	return c.With().Create(ctx, path)
}

// newFileWriter runs an upload of the bytes that are written to the result.
func newFileWriter(ctx context.Context, upload func(io.Reader) error) *fileWriter {
	reader, writer := io.Pipe()
	result := &fileWriter{PipeWriter: writer, done: make(chan error, 1)}
	running, stop := context.WithCancel(ctx)
	go func() {
		defer stop()
		err := upload(reader)
		reader.CloseWithError(err)
		result.done <- err
	}()
	go func() {
		// Ends an abandoned upload even if the caller never closes the file.
		<-running.Done()
		reader.CloseWithError(newError(running.Err()))
	}()
	return result
}

type fileWriter struct {
	*io.PipeWriter
	done chan error
}

// Close returns when the file is stored.
func (w *fileWriter) Close() error {
	w.PipeWriter.Close()
	err := <-w.done
	w.done <- err
	return err
}
