package persist

import (
	"errors"
	"fmt"
	"io"

	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/stint-dev/stint/persist/internal/boltfile"
)

// Errors of Open, Load, Backup and Inspect. Each is wrapped in a sentence that names the path and says what
// to do. The file was not changed.
var (
	// ErrLocked: another process uses the folder or the file.
	ErrLocked = errors.New("in use by another process")
	// ErrForeign: the file is not a state file.
	ErrForeign = errors.New("not a state file of stint")
	// ErrDamaged: the file is a state file, but its content has changed.
	ErrDamaged = errors.New("damaged")
	// ErrFormat: the file was written by a newer program.
	ErrFormat = errors.New("of a newer format")
)

// ErrClosed is the error of Save and BackgroundSave after Close.
var ErrClosed = errors.New("the state file is closed")

// damaged makes an error for readers in this package. refuse adds the path.
func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrDamaged, fmt.Errorf(format, args...))
}

func foreign(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrForeign, fmt.Errorf(format, args...))
}

// fileError refuses a file or folder. It says why, and what to do.
type fileError struct {
	fact   string
	advice string // for a server that starts
	tool   string // for Backup and Inspect; "": the same
	kind   error  // a sentinel
	cause  error
}

func (e *fileError) Error() string   { return e.fact + ": " + e.advice }
func (e *fileError) Unwrap() []error { return []error{e.kind, e.cause} }

// forTool words an error for Backup and Inspect: they start no server and cannot choose another folder.
func forTool(err error) error {
	if e, ok := err.(*fileError); ok && e.tool != "" {
		other := *e
		other.advice = e.tool
		return &other
	}
	return err
}

// fileKind describes a kind of file, in the words of its errors.
type fileKind struct {
	name    string // the … FILE is damaged
	article string // FILE is not …; "": any other file counts as damaged
	newer   string // what to do if a newer version has written it
	damaged string // what to do if it is damaged
}

// replaceNode is the way out when Raft's files are damaged.
const replaceNode = "remove the node from the cluster, move its directory away and let it join again; without other nodes, restore a backup"

var (
	stateKind = fileKind{
		name: "state file", article: "a state file of stint",
		newer:   "use that version, or move the file away, with its journal if it has one, to begin with no state",
		damaged: "restore a backup, or move the file away, with its journal if it has one, to begin with no state",
	}
	logKind = fileKind{
		name: "log", article: "the log of a stint",
		newer:   "use the version of stint that wrote it",
		damaged: replaceNode,
	}
	snapshotKind = fileKind{
		name:    "snapshot",
		newer:   "use the version of stint that wrote it",
		damaged: "move it away; if the node then does not start, " + replaceNode,
	}
)

// refuse words an error of reading a state file.
func refuse(path string, err error) error { return stateKind.refuse(path, err) }

// refuse words an error of reading path as a sentence with advice.
func (k *fileKind) refuse(path string, err error) error {
	var done *fileError
	if err == nil || errors.As(err, &done) {
		return err
	}
	e := &fileError{cause: err}
	other := errors.Is(err, boltfile.ErrNotBolt)
	switch {
	case errors.Is(err, ErrFormat):
		e.kind, e.advice, e.tool = ErrFormat, k.newer, "use that version"
		e.fact = fmt.Sprintf("the %s %s %s", k.name, path, reason(err))
	case k.article != "" && (other || errors.Is(err, ErrForeign)):
		why := reason(err)
		if other {
			why = "its first bytes are those of something else"
		}
		e.kind, e.advice = ErrForeign, "choose another folder with --dir, or move the file away"
		e.tool = "name the " + FileName + " of a server's folder, the folder, or a backup"
		e.fact = fmt.Sprintf("%s is not %s: %s; it was not touched", path, k.article, why)
	case other, errors.Is(err, ErrDamaged), errors.Is(err, boltfile.ErrDamaged), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		// EOF: the file has become shorter, which must not look like its end.
		e.kind, e.advice = ErrDamaged, k.damaged
		e.cause = errors.New(reason(err))
		e.fact = fmt.Sprintf("the %s %s is damaged: %s; it was not touched", k.name, path, reason(err))
	case errors.Is(err, bolterrors.ErrTimeout):
		e.kind, e.advice = ErrLocked, "stop that one, or choose another folder with --dir"
		e.fact = fmt.Sprintf("the %s %s is in use by another process", k.name, path)
	default:
		return fmt.Errorf("read the %s %s: %w", k.name, path, err)
	}
	return e
}

// reason is an error without the sentinel in front of it, which the sentence already contains.
func reason(err error) string {
	if w, ok := err.(interface{ Unwrap() []error }); ok {
		if in := w.Unwrap(); len(in) == 2 {
			return in[1].Error()
		}
	}
	return err.Error()
}

// worded is an error whose sentence is complete.
type worded struct {
	sentence string
	err      error
}

func (e worded) Error() string { return e.sentence }

func (e worded) Unwrap() error { return e.err }
