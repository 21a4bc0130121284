package revision

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// Bounds of the history. The current revision and the one before it are kept whatever their size.
const (
	maxKeptRevisions = 32
	maxPastBytes     = 4 << 20 // bytes of the documents that are not in force
	maxRetired       = 2 * policy.MaxPolicies
)

// History returns the kept revisions, oldest first. Only the first shard has more than the current one.
func (s *State) History() (all []Revision) {
	if past := s.attachments.Get(historyName); past != "" {
		_ = json.Unmarshal([]byte(past), &all) // the format is known: Decode has already checked its version number
	}
	if s.Current.Number > 0 {
		all = append(all, s.Current)
	}
	return all
}

// Find returns a revision from the history, or an error that gives the range of available revisions.
func (s *State) Find(number uint64) (Revision, error) {
	all := s.History()
	if len(all) == 0 {
		return Revision{}, fmt.Errorf("there is no revision yet: stint apply makes the first")
	}
	first := all[0].Number
	if number < first || number > s.Current.Number {
		return Revision{}, fmt.Errorf("there is no revision %d: the history has revisions %d to %d", number, first, s.Current.Number)
	}
	return all[number-first], nil
}

// Replaced returns the policies from POLICY SET that were overwritten after the given revision. If several
// revisions overwrote a policy, the result has its earliest version.
func (s *State) Replaced(after uint64) map[string]policy.Policy {
	all := map[string]policy.Policy{}
	for n := s.Current.Number; n > after; n-- {
		for _, p := range DecodePolicies(s.attachments.Get(replacedAttachmentName(n))) {
			all[p.Name] = p
		}
	}
	return all
}

// EncodePolicies returns a line for each policy, with its args for POLICY SET. That syntax stays valid in every
// release.
func EncodePolicies(all []policy.Policy) string {
	var text strings.Builder
	for i := range all {
		fmt.Fprintln(&text, all[i].Name, strings.Join(all[i].Words(), " "))
	}
	return text.String()
}

// DecodePolicies is the inverse of EncodePolicies. It skips lines that it cannot parse.
func DecodePolicies(text string) (all []policy.Policy) {
	for line := range bytes.Lines([]byte(text)) {
		name, args, _ := bytes.Cut(line, []byte(" "))
		if p, err := policy.Parse(name, bytes.Fields(args)); err == nil {
			all = append(all, p)
		}
	}
	return all
}

func replacedAttachmentName(revision uint64) string {
	return replacedPrefix + strconv.FormatUint(revision, 10)
}

// Draft is the next revision.
type Draft struct {
	Revision // the caller sets Time, Author, Source and Restores

	Documents   map[Kind]*Document   // the documents that change; a nil value removes the document
	Credentials map[Kind]Credentials // for each document of rules that changes
	Policies    []policy.Policy      // the policies in the new policies document
	Omitted     []policy.Policy      // policies that stay in force although the new policies document lacks them, sorted by name
	Restore     []policy.Policy      // policies to restore as if created by POLICY SET
	// Release keeps the policies of a dropped policies document, as if POLICY SET had created them.
	Release bool
}

// Commit makes the draft the current revision of set, and saves s. s must have been decoded from the attachments of
// set. After an error, the caller must discard both s and set.
func (s *State) Commit(set *policy.Set, d *Draft) error {
	next := d.Revision
	next.Number, next.Documents = s.Current.Number+1, map[Kind]Ref{}
	maps.Copy(next.Documents, s.Current.Documents)
	next.Unforced = s.Current.Unforced
	before := set.List()
	set.Attach(pastOmittedName(s.Current.Number), packOmitted(set))
	if err := d.setPolicies(set, next.Number); err != nil {
		return err
	}
	if _, changes := d.Documents[Policies]; changes {
		s.updateUnbilled(&next, before, set)
	}
	all, packed := s.History(), map[string]string{}
	for _, r := range all {
		for k, ref := range r.Documents {
			packed[ref.ID] = s.Packed(k, ref)
		}
	}
	for _, k := range Kinds {
		doc, changes := d.Documents[k]
		if !changes {
			continue
		}
		next.Changed = append(next.Changed, k)
		delete(next.Documents, k)
		storeFormatLevel(set, k, doc)
		if doc != nil {
			id := doc.contentID()
			next.Documents[k], packed[id] = Ref{doc.Digest, id, d.Source}, doc.Packed()
		}
	}
	for k, c := range d.Credentials {
		storeCredentials(set, k, c)
	}
	storeHistory(set, append(all, next), packed)
	injectDeletionBug(set, next.Number)
	s.Current = next
	s.Save(set)
	return nil
}

// storeFormatLevel records the format level that the active document needs; doc may be nil. An older release then
// rejects the stored data, instead of serving without the rules that it cannot parse.
func storeFormatLevel(set *policy.Set, k Kind, doc *Document) {
	level := ""
	if doc != nil && doc.Level > 0 {
		level = strconv.Itoa(doc.Level)
	}
	set.Attach(policy.LevelPrefix+string(k), level)
}

func (d *Draft) setPolicies(set *policy.Set, number uint64) error {
	doc, changes := d.Documents[Policies]
	switch {
	case !changes:
		return nil
	case d.Release:
		set.Release()
		MarkOmitted(set, nil)
		return nil
	}
	if err := CheckEdits(set, slices.Concat(d.Policies, d.Omitted, d.Restore)...); err != nil {
		return err
	}
	var replaced []policy.Policy
	for _, p := range d.Policies {
		if old := set.Get([]byte(p.Name)); old != nil && !old.File {
			replaced = append(replaced, old.Policy)
		}
	}
	set.Attach(replacedAttachmentName(number), EncodePolicies(replaced))
	hash := ""
	if doc != nil {
		hash = doc.Digest
	}
	if err := set.Revise(slices.Concat(d.Policies, d.Omitted), hash, number); err != nil {
		return explainTooMany(err, d.Omitted)
	}
	MarkOmitted(set, d.Omitted)
	for _, p := range d.Restore {
		if err := set.Put(p); err != nil {
			return err
		}
	}
	return nil
}

// storeHistory stores as many of the latest revisions as the history limits allow. It deletes the documents and
// retired policies that only older revisions need.
func storeHistory(set *policy.Set, all []Revision, packed map[string]string) {
	current := all[len(all)-1]
	inForce := map[string]bool{}
	for _, k := range Kinds {
		id := current.Documents[k].ID
		inForce[id] = true
		set.Attach(docPrefix+string(k), packed[id])
	}
	past, size, kept := map[string]string{}, 0, 0
	for _, r := range slices.Backward(all) {
		needs := map[string]string{}
		for _, name := range []string{replacedAttachmentName(r.Number), pastOmittedName(r.Number)} {
			needs[name] = set.Attachments().Get(name)
		}
		for _, ref := range r.Documents {
			if name := pastDocPrefix + ref.ID; !inForce[ref.ID] && past[name] == "" {
				needs[name] = packed[ref.ID]
			}
		}
		for _, data := range needs {
			size += len(data)
		}
		if kept >= 2 && (kept == maxKeptRevisions || size > maxPastBytes || set.RetiredSince(r.Number) > maxRetired) {
			break
		}
		maps.Copy(past, needs)
		kept++
	}
	all = all[len(all)-kept:]
	if kept > 1 {
		past[historyName] = encodeJSON(all[:kept-1])
	}
	for name := range set.Attachments().All() {
		if strings.HasPrefix(name, policy.PastPrefix) && past[name] == "" {
			set.Attach(name, "")
		}
	}
	for name, data := range past {
		set.Attach(name, data)
	}
	set.ForgetRetired(all[0].Number)
}
