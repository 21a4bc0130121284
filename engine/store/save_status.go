package store

import "time"

// SaveStatus describes the flushes of a keyspace. INFO and the metrics use it.
type SaveStatus struct {
	Interval     time.Duration // between two flushes
	Saving       bool          // a flush is running
	Compacting   bool          // the whole state is being written again: a new base
	LastSave     time.Time     // when everything before was known to be on disk; at first, that of the loaded file
	LastDuration time.Duration // of the last flush that wrote something
	LastKeys     int64         // changes in it
	LastBytes    int64         // bytes in it
	Flushes      int64         // flushes that wrote something
	Failures     int64         // flushes, and parts of a new base, that failed
	Failing      int64         // failures since the last success; 0: all is well. A new base that fails counts until a part of it is written
	LastError    string        // of the last failure
	Compactions  int64         // bases written
	Changed      int64         // changes that are not on disk, roughly
	BaseBytes    int64         // chunks of the base
	DeltaBytes   int64         // chunks to replay on the base
	FileBytes    int64         // size of the state file

	Journal         bool   // the journal is switched on
	JournalFailing  bool   // it has stopped, so a crash loses the changes since LastSave
	JournalFailures int64  // how often it has stopped
	JournalError    string // why it stopped last
	JournalBytes    int64  // size of its file
}
