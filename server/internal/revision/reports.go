package revision

import (
	"maps"
	"slices"
	"time"
)

// Report is what a node has loaded. The last one of each member is stored, and counts while that is down.
type Report struct {
	// Seq counts the stored reports of the node. One that is sent has that of the report that it replaces, so a delayed
	// message never undoes a later one.
	Seq   uint64 `json:"seq"`
	Node  string `json:"node,omitempty"` // its name; empty on a server without a Raft log
	Shard int    `json:"shard"`

	Files map[Kind]FileReport `json:"files,omitempty"` // of the options that it has

	Users      string    `json:"users,omitempty"` // digest of its ACL file; empty: it has none
	UsersSince time.Time `json:"users_since,omitzero"`

	Trouble string `json:"trouble,omitempty"` // why it does not enforce the current revision
}

// FileReport describes the file of one option.
type FileReport struct {
	Path   string `json:"path"`
	Digest string `json:"digest,omitempty"` // of its last valid content
	Error  string `json:"error,omitempty"`  // why its present content is not valid

	// The leader sets these. Times are only shown, and decide nothing.
	Changed bool      `json:"changed,omitempty"` // since the last adoption; also if the node has joined since
	Since   time.Time `json:"since,omitzero"`    // when Digest was first reported, or an adoption has outdated it
}

// Supports returns the digest of the file if the node supports its adoption, or "". A restart is no edit, so a node with
// an outdated file supports nothing.
func (f FileReport) Supports() string {
	if f.Error != "" || !f.Changed {
		return ""
	}
	return f.Digest
}

// mergeWithStored returns a node's report as it is stored after old.
func (r Report) mergeWithStored(old Report, now time.Time) Report {
	r.Seq, r.Files = old.Seq, maps.Clone(r.Files)
	for k, f := range r.Files {
		was := old.Files[k]
		if f.Digest == "" { // it has started with an invalid file, whose repair may be no edit
			f.Digest = was.Digest
		}
		f.Changed, f.Since = was.Changed, was.Since
		if f.Digest != was.Digest {
			f.Changed, f.Since = true, now
		}
		r.Files[k] = f
	}
	r.UsersSince = old.UsersSince
	if r.Users != old.Users || old.Seq == 0 {
		r.UsersSince = now
	}
	return r
}

// Preview returns a node's report as it would be stored. The times that the leader has yet to set are zero.
func (s *State) Preview(id string, r Report) Report {
	return r.mergeWithStored(s.Reports[id], time.Time{})
}

// Has reports whether a node's report is stored.
func (s *State) Has(id string, r Report) bool {
	old := s.Reports[id]
	r = s.Preview(id, r)
	return old.Seq > 0 && r.Node == old.Node && r.Shard == old.Shard && r.Users == old.Users && r.Trouble == old.Trouble && maps.Equal(r.Files, old.Files)
}

// Record stores a node's report. It returns false if that is meant to replace another one than the stored.
func (s *State) Record(id string, r Report, now time.Time) bool {
	old := s.Reports[id]
	switch {
	case s.Has(id, r):
	case r.Seq != old.Seq:
		return false
	default:
		r = r.mergeWithStored(old, now)
		r.Seq++
		s.Reports[id] = r
	}
	return true
}

// Pending returns, for each kind whose files have changed, the digest that most of the voters with that option support,
// or "" if none has the option any more. A voter that has not reported yet counts as one with the option, or the first
// report of a cluster would be a majority. The abstaining voters count too, but support nothing.
func (s *State) Pending(voters []string, abstaining ...string) map[Kind]string {
	pending := map[Kind]string{}
	for _, k := range Kinds {
		have, support := 0, map[string]int{}
		for _, id := range voters {
			r := s.Reports[id]
			f, has := r.Files[k]
			if has || r.Seq == 0 {
				have++
			}
			if !slices.Contains(abstaining, id) {
				support[f.Supports()]++
			}
		}
		if a := s.Adopted[k]; have == 0 && len(voters) > 0 && a.Digest != "" && (!a.Ended || s.Current.Documents[k].ID == "") {
			pending[k] = ""
		}
		for digest, n := range support {
			if digest != "" && digest != s.Adopted[k].Digest && 2*n > have {
				pending[k] = digest
			}
		}
	}
	return pending
}

// Adopt records an adoption that Pending has returned, and reports whether the current revision must change for it.
// Rules and applied policies outlast their option. Adopted policies lose only their document: see Draft.Release.
func (s *State) Adopt(k Kind, digest string, now time.Time) (changes bool) {
	inForce := s.Current.Documents[k]
	if digest == "" {
		s.Adopted[k] = (Adoption{s.Adopted[k].Digest, true})
		released := k == Policies && inForce.Source == FromFiles
		if inForce.ID == "" || released {
			delete(s.Adopted, k)
		}
		return released
	}
	last := s.Adopted[k].Digest
	s.Adopted[k] = Adoption{Digest: digest}
	for _, r := range s.Reports {
		if f, has := r.Files[k]; has {
			f.Changed = false
			if f.Digest == last || f.Digest == inForce.Digest {
				f.Since = now // a file that has differed before keeps its time, however often others are adopted
			}
			r.Files[k] = f
		}
	}
	return inForce.Digest != digest
}
