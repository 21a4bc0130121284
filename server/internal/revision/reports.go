package revision

import (
	"maps"
	"slices"
	"time"
)

// Report describes the files that a node has loaded. The latest report of each member is stored, and still counts
// while the member is down.
type Report struct {
	// Seq is the sequence number of the node's stored report. A node sends a new report with the Seq of the report
	// to replace (compare-and-swap), so a delayed message never overwrites a newer report.
	Seq   uint64 `json:"seq"`
	Node  string `json:"node,omitempty"` // the node's name; empty on a server without a Raft log
	Shard int    `json:"shard"`

	Files map[Kind]FileReport `json:"files,omitempty"` // one entry for each of --policies, --rules and --envoy-rules that the node has set

	Users      string    `json:"users,omitempty"` // digest of the node's ACL file; empty if there is no such file
	UsersSince time.Time `json:"users_since,omitzero"`

	Trouble string `json:"trouble,omitempty"` // why the node cannot enforce the current revision
}

// FileReport describes a node's local file of one Kind.
type FileReport struct {
	Path   string `json:"path"`
	Digest string `json:"digest,omitempty"` // digest of the file's last valid content
	Error  string `json:"error,omitempty"`  // why the file's current content is invalid

	// The leader sets the fields below. Times are for display only, and do not affect adoption.
	Changed bool      `json:"changed,omitempty"` // the file has changed, or the node has joined, since a file of this kind was last adopted
	Since   time.Time `json:"since,omitzero"`    // when Digest was first reported, or when the cluster adopted a file that superseded this one
}

// Supports returns the file's digest if the node votes to make the file the cluster's configuration, or "". A node
// votes only for a file that is valid and has changed. Restarting with an outdated file is therefore not a vote.
func (f FileReport) Supports() string {
	if f.Error != "" || !f.Changed {
		return ""
	}
	return f.Digest
}

// mergeWithStored returns r with Seq and the leader-maintained fields filled in. old is the node's previously
// stored report.
func (r Report) mergeWithStored(old Report, now time.Time) Report {
	r.Seq, r.Files = old.Seq, maps.Clone(r.Files)
	for k, f := range r.Files {
		was := old.Files[k]
		if f.Digest == "" { // the node started with an invalid file; keep the digest, so that restoring the old content is not an edit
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

// Has reports whether the stored report of node id already has the content of r.
func (s *State) Has(id string, r Report) bool {
	old := s.Reports[id]
	r = s.Preview(id, r)
	return old.Seq > 0 && r.Node == old.Node && r.Shard == old.Shard && r.Users == old.Users && r.Trouble == old.Trouble && maps.Equal(r.Files, old.Files)
}

// Record stores a node's report. It returns false if the report is new but r.Seq does not match the stored report.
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

// Pending returns the digests of the changed files that the cluster should now adopt as its configuration. Each
// kind of document has a server flag, such as --rules. A file needs the support of a majority of the voters that
// set the flag. The digest is "" if no voter sets the flag any more.
//
// A voter that has not reported yet is assumed to set the flag; otherwise the first report in a cluster would be a
// majority. Abstaining voters count towards the total, but support no file.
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

// Adopt records that the cluster has adopted a file that Pending returned, and reports whether a new revision is
// needed.
//
// An empty digest means that no voter has such a file configured any more. All rules and policies then stay in
// force. However, a policies document that came from the nodes' files is dropped: see Draft.Release.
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
				f.Since = now // only newly outdated files get a new time; a file that already differed keeps its Since
			}
			r.Files[k] = f
		}
	}
	return inForce.Digest != digest
}
