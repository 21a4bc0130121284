package engine

import (
	"errors"
)

// Errors of a decision.
var (
	// ErrKey: the key is empty or longer than MaxKey.
	ErrKey = errors.New("a key has 1 to 4096 bytes, but the given key is empty or too long")
	// ErrKind: the kind passed to Window is not a window.
	ErrKind = errors.New("invalid window kind: want KindFixed, KindSliding or KindLog")
	// ErrLevel: the write needs a newer format level than some nodes can read. See Overlay.Level.
	ErrLevel = errors.New("some nodes of the cluster cannot read this kind of value: upgrade them first")
	// ErrTooLarge: the write set would exceed Overlay.MaxSize.
	ErrTooLarge = errors.New("this would change more at a time than a cluster can agree on: want at most 4 MiB")
	// ErrWrongType: the key holds a counter of another algorithm, or a value of another type.
	ErrWrongType = errors.New("the key holds a limiter of another kind")
	// ErrOOM: the decision needs more memory than Options.MaxMemory leaves. Nothing was changed.
	ErrOOM = errors.New("the memory limit is reached")
)

// ErrOptions is wrapped by the error that New returns for invalid options.
var ErrOptions = errors.New("engine: invalid options")
