package redisimport

import (
	"errors"
	"slices"

	"github.com/stint-dev/stint/cmd/stint/internal/respclient"
	"github.com/stint-dev/stint/server/resp"
)

const (
	pageElements = 256 // elements per page when a collection is measured
	elementBytes = 64  // assumed size of an element, for collections that have not been measured
)

// dropOversized estimates the size of each value, and removes the entries that are known to be too large, so that
// the source need not send huge replies. Sizes are only hints: a key that cannot be measured is still read, subject
// to Client.MaxReceived.
func (r *sourceReader) dropOversized(entries []*entry) ([]*entry, error) {
	// Elements are counted first, because MEMORY USAGE visits each of them.
	lengths, err := r.queryIntPerKey(entries, func(e *entry) { r.c.Queue(e.kind.length, e.key) })
	if err != nil {
		return nil, err
	}
	var collections []*entry
	for i, e := range entries {
		length := lengths[i]
		switch {
		case e.kind == stringKind:
			e.bytes = max(length, shortString)
		case length > maxElements:
			e.bytes = maxSourceBytes + 1
		case length < 0:
			e.bytes, collections = (pageElements+1)*elementBytes, append(collections, e)
		default:
			e.bytes, collections = length*elementBytes, append(collections, e)
		}
	}
	if err := r.measureCollections(collections); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(entries, func(e *entry) bool {
		maxBytes := maxSourceBytes
		if e.kind == stringKind {
			maxBytes = min(r.target.maxArgument, maxValueBytes)
		}
		if e.bytes > maxBytes {
			r.results.recordSkipped(r.db, e.key, tooLarge, "")
		}
		return e.bytes > maxBytes
	}), nil
}

// queryIntPerKey sends a command for each key, and returns its replies, with -1 for an error.
func (r *sourceReader) queryIntPerKey(entries []*entry, queue func(*entry)) ([]int, error) {
	for _, e := range entries {
		queue(e)
	}
	replies, err := r.c.flush()
	numbers := make([]int, len(replies))
	for i, reply := range replies {
		numbers[i] = int(parseIntOrZero(reply.Text))
		if reply.Kind == '-' {
			numbers[i] = -1
		}
	}
	return numbers, err
}

// measureCollections refines each entry's size estimate with MEMORY USAGE. If that command is unavailable, it
// measures long collections page by page.
func (r *sourceReader) measureCollections(entries []*entry) error {
	if !r.source.noMemoryUsage {
		sizes, err := r.queryIntPerKey(entries, func(e *entry) { r.c.Queue("MEMORY", "USAGE", e.key, "SAMPLES", "0") })
		if err != nil {
			return err
		}
		r.source.noMemoryUsage = slices.Contains(sizes, -1)
		if !r.source.noMemoryUsage {
			for i, e := range entries {
				e.bytes = sizes[i]
			}
			return nil
		}
	}
	for _, e := range entries {
		if e.bytes <= pageElements*elementBytes {
			continue
		}
		err := r.measureByPages(e)
		if errors.Is(err, respclient.ErrOversized) {
			e.bytes = maxSourceBytes + 1
			err = r.reconnect()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// measureByPages estimates the size of a collection by reading it page by page, and stops once it exceeds the size
// limits. The pages are not a consistent snapshot.
func (r *sourceReader) measureByPages(e *entry) error {
	bytes, cursor := 0, "0"
	for first := 0; bytes <= maxSourceBytes && first <= maxElements; first += pageElements {
		var page resp.Reply
		var err error
		if e.kind.scan == "" {
			page, err = r.c.do(e.kind.read, e.key, formatInt(first), formatInt(first+pageElements-1))
		} else {
			page, err = r.c.do(e.kind.scan, e.key, cursor, "COUNT", formatInt(pageElements))
		}
		if isErrorReply(err) {
			break
		} else if err != nil {
			return err
		}
		last := len(page.Items) < pageElements
		if e.kind.scan != "" && len(page.Items) == 2 {
			cursor, page = page.Items[0].Text, page.Items[1]
			last = cursor == "0"
		}
		size, _ := value{elements: replyStrings(page)}.size()
		bytes += size
		if last {
			break
		}
	}
	e.bytes = max(e.bytes, bytes)
	return nil
}
