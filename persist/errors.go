package persist

import (
	"errors"

	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// Errors of Open, Load, Backup and Inspect. Each is wrapped in a sentence that names the path and says what
// to do. The file was not changed.
var (
	// ErrLocked: another process uses the folder or the file.
	ErrLocked = fileerr.ErrLocked
	// ErrForeign: the file is not a state file.
	ErrForeign = fileerr.ErrForeign
	// ErrDamaged: the file is a state file, but its content has changed.
	ErrDamaged = fileerr.ErrDamaged
	// ErrFormat: the file was written by a newer program.
	ErrFormat = fileerr.ErrFormat
)

// ErrClosed is the error of Save and BackgroundSave after Close.
var ErrClosed = errors.New("the state file is closed")

// stateKind words the errors of a state file.
var stateKind = fileerr.Kind{
	Name: "state file", Expected: "a state file of stint",
	IfNewer:   "use that version, or move the file away, with its journal if it has one, to begin with no state",
	IfDamaged: "restore a backup, or move the file away, with its journal if it has one, to begin with no state",
}

// stateFileError words an error of reading a state file.
func stateFileError(path string, err error) error { return stateKind.Reject(path, err) }

// messageError is an error whose sentence is complete.
type messageError struct {
	message string
	err     error
}

func (e messageError) Error() string { return e.message }

func (e messageError) Unwrap() error { return e.err }
