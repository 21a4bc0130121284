// Package revision defines the stored form of the configuration: numbered revisions of three documents, and each
// node's report about its local files. It decides which files a majority supports, and keeps the history within its
// bounds.
//
// This state is stored in the attachments of the policy set, so it changes atomically with the policies, and is
// part of every snapshot, backup and copy of the catalog. Package rules parses the documents, and package control
// changes the revisions.
package revision

import (
	"bytes"
	"compress/flate"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
)

// Kind identifies one of the three documents. Its value is also the name of the server option that gives the
// document's file.
type Kind string

// The document kinds.
const (
	Policies   Kind = "policies"
	Rules      Kind = "rules"
	EnvoyRules Kind = "envoy-rules"
)

// Kinds lists the document kinds in display order.
var Kinds = [...]Kind{Policies, Rules, EnvoyRules}

// Check returns an error unless k is one of Kinds.
func (k Kind) Check() error {
	if !slices.Contains(Kinds[:], k) {
		return fmt.Errorf("unknown kind %.64q: want policies, rules or envoy-rules", string(k))
	}
	return nil
}

// File is one file of a document, in UTF-8.
type File struct {
	Name string `json:"name"` // the path that the file was read from, used in messages
	Text []byte `json:"text"`
}

// Document is the validated content of one Kind, and is immutable. Only Envoy rules can consist of several files.
type Document struct {
	Kind  Kind
	Files []File
	// Digest is the same for documents that differ only in comments, layout and the names of their files.
	Digest string
	// Level is the format level that a node needs to parse the rules, or 0 if the level would be below SyntaxLevel.
	// It is always 0 for policies, which are replicated in parsed form.
	Level int

	packOnce sync.Once
	packed   string
}

// SyntaxLevel is the first format level at which rules may use the key "all", or a rate with an exponent or many
// digits.
const SyntaxLevel = 15

// SecretsLevel is the first format level at which rules may use a key such as "secret:X-Api-Key".
const SecretsLevel = 16

// Size limits of a document. A single file of MaxFile bytes never exceeds the other limits.
const (
	MaxFile   = 4 << 20
	maxText   = 32 << 20
	maxPacked = MaxFile + 64<<10
	maxFiles  = 100_000
)

// packFormat is the first byte of a packed document. A DEFLATE stream follows, with the name and the text of each
// file, each prefixed with its length as an unsigned varint.
const packFormat = 1

// Check returns an error if the document is too large to be stored.
func (d *Document) Check() error {
	if len(d.Files) > maxFiles {
		return fmt.Errorf("there are %d files of %s, too many for a revision: want at most %d", len(d.Files), d.Kind, maxFiles)
	}
	size := 0
	for _, f := range d.Files {
		size += len(f.Name) + len(f.Text) + 2*binary.MaxVarintLen64
		if len(f.Text) > MaxFile {
			return fmt.Errorf("%s has %d bytes in UTF-8, too many for a revision: want at most 4 MiB", f.Name, len(f.Text))
		}
	}
	if size > maxText || (size > maxPacked/2 && len(d.Packed()) > maxPacked) {
		return fmt.Errorf("the files of %s have %d bytes together, too many for a revision: want at most 32 MiB, and 4 MiB after compression", d.Kind, size)
	}
	return nil
}

// Packed returns the files in the compressed form used for storage and transfer.
func (d *Document) Packed() string {
	d.packOnce.Do(func() {
		b := bytes.NewBuffer([]byte{packFormat})
		w, _ := flate.NewWriter(b, flate.DefaultCompression) // cannot fail: the compression level is valid, and writes to a Buffer always succeed
		for _, f := range d.Files {
			for _, part := range [][]byte{[]byte(f.Name), f.Text} {
				_, _ = w.Write(binary.AppendUvarint(nil, uint64(len(part))))
				_, _ = w.Write(part)
			}
		}
		_ = w.Close()
		d.packed = b.String()
	})
	return d.packed
}

// contentID returns a hash of the exact names and contents of the files.
func (d *Document) contentID() string { return packedContentID(d.Packed()) }

func packedContentID(packed string) string {
	sum := sha256.Sum256([]byte(packed))
	return hex.EncodeToString(sum[:16])
}

var errCorruptDocument = errors.New("a stored document is corrupt, or was written by a newer version of stint")

// UnpackedSize returns the decompressed size in bytes, which Unpack allocates, or 0 if packed is corrupt or too
// large.
func UnpackedSize(packed string) int64 {
	if len(packed) < 1 || len(packed) > maxPacked || packed[0] != packFormat {
		return 0
	}
	size, err := io.Copy(io.Discard, io.LimitReader(flate.NewReader(strings.NewReader(packed[1:])), maxText+1))
	if err != nil || size > maxText {
		return 0
	}
	return size
}

// Unpack decodes the result of Packed. It decompresses twice, first only to learn the size, because a growing
// buffer would double the memory use.
func Unpack(packed string) (files []File, err error) {
	b := make([]byte, UnpackedSize(packed))
	if len(b) == 0 {
		return nil, errCorruptDocument
	}
	_, err = io.ReadFull(flate.NewReader(strings.NewReader(packed[1:])), b)
	if err != nil {
		return nil, errCorruptDocument
	}
	for len(b) > 0 {
		if len(files) == maxFiles {
			return nil, errCorruptDocument
		}
		var parts [2][]byte
		for i := range parts {
			n, w := binary.Uvarint(b)
			if w <= 0 || n > uint64(len(b)-w) {
				return nil, errCorruptDocument
			}
			parts[i], b = b[w:w+int(n):w+int(n)], b[w+int(n):]
		}
		files = append(files, File{string(parts[0]), parts[1]})
	}
	return files, nil
}
