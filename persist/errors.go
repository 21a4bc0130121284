package persist

import (
	"errors"

	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// Errors of Open, Load, Backup and Inspect. Each is wrapped in a message that names the path and says what to do.
// The file was not changed.
var (
	// ErrLocked: another process uses the directory or the file.
	ErrLocked = fileerr.ErrLocked
	// ErrForeign means that a file or directory is not of the expected kind, such as another program's database.
	ErrForeign = fileerr.ErrForeign
	// ErrDamaged means that stored data is corrupt or incomplete.
	ErrDamaged = fileerr.ErrDamaged
	// ErrFormat: the file was written by a newer program.
	ErrFormat = fileerr.ErrFormat
)

// ErrClosed is the error of Save and BackgroundSave after Close.
var ErrClosed = errors.New("the state file is closed")

// stateKind holds the text for error messages about a state file.
var stateKind = fileerr.Kind{
	Name: "state file", Expected: "a state file of stint",
	IfNewer:   "use that version, or move the file away, with its journal if it has one, to start with an empty state",
	IfDamaged: "restore a backup, or move the file away, with its journal if it has one, to start with an empty state",
}

// stateFileError adds the path and advice for the operator to an error from reading a state file.
func stateFileError(path string, err error) error { return stateKind.Reject(path, err) }

// messageError wraps err, but replaces its text with message.
type messageError struct {
	message string
	err     error
}

func (e messageError) Error() string { return e.message }

func (e messageError) Unwrap() error { return e.err }
