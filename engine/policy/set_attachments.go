package policy

import (
	"bytes"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// RevisionsLevel is the format level (see engine.FormatLevel) that introduced attachments and retired policies.
const RevisionsLevel = 9

// MaxAttachment bounds the combined size of an attachment's name and data, in bytes.
const MaxAttachment = 8 << 20

// PastPrefix is the name prefix of attachments that only the first shard keeps.
const PastPrefix = "past/"

// LevelPrefix is the name prefix of attachments that declare a minimum format level for the Set, in decimal. They
// are used when older releases could not read the content of another attachment.
const LevelPrefix = "level/"

// Attachments are named blobs that are stored and replicated with a Set, and updated atomically with its policies.
// The server keeps its configuration revisions in them. An Attachments value is immutable, so equal pointers imply
// equal content. nil means no attachments.
type Attachments struct{ byName map[string]string }

// Get returns an attachment, or "".
func (a *Attachments) Get(name string) string {
	if a == nil {
		return ""
	}
	return a.byName[name]
}

// All yields the names and the data, sorted by name.
func (a *Attachments) All() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		if a == nil {
			return
		}
		for _, name := range slices.Sorted(maps.Keys(a.byName)) {
			if !yield(name, a.byName[name]) {
				return
			}
		}
	}
}

// declaredFormatLevel returns the highest format level stored in an attachment whose name starts with LevelPrefix,
// or 0.
func (a *Attachments) declaredFormatLevel() (highest int) {
	if a == nil {
		return 0
	}
	for name, data := range a.byName {
		if strings.HasPrefix(name, LevelPrefix) {
			level, _ := strconv.Atoi(data) // non-numeric data counts as level 0
			highest = max(highest, level)
		}
	}
	return highest
}

// Attachments returns the set's attachments, or nil if it has none.
func (s *Set) Attachments() *Attachments { return s.attachments }

// Attach sets an attachment, or deletes it if data is empty. The name must not be empty or contain NUL. The
// combined length of name and data must be below MaxAttachment.
func (s *Set) Attach(name, data string) {
	if s.attachments.Get(name) == data {
		return
	}
	next := map[string]string{}
	if s.attachments != nil {
		next = maps.Clone(s.attachments.byName)
	}
	next[name] = data
	if data == "" {
		delete(next, name)
	}
	s.attachments = (&Attachments{next})
	if len(next) == 0 {
		s.attachments = nil
	}
	s.edits += 2 + (len(name)+len(data))/editBytes
}

// editBytes is the encoded size that counts as one change in Edits. The caller of Edits must reserve at least this
// many bytes per change.
const editBytes = 200

// WithoutPast returns a copy of the set without the attachments under PastPrefix, for sending to other shards.
func (s *Set) WithoutPast() *Set {
	c := *s
	for name := range s.attachments.All() {
		if strings.HasPrefix(name, PastPrefix) {
			c.Attach(name, "")
		}
	}
	return &c
}

func (a *Attachments) diff(old *Attachments, f func(op uint8, body []byte)) {
	if a == old {
		return
	}
	for name := range old.All() {
		if a.Get(name) == "" {
			f(SetAttachment, []byte(name+"\x00"))
		}
	}
	for name, data := range a.All() {
		if old.Get(name) != data {
			f(SetAttachment, []byte(name+"\x00"+data))
		}
	}
}

func (s *Set) applySetAttachment(body []byte) error {
	name, data, ok := bytes.Cut(body, []byte{0})
	if !ok || len(name) == 0 {
		return fmt.Errorf("%w: attachment name is empty or unterminated", ErrDamaged)
	}
	s.Attach(string(name), string(data))
	return nil
}
