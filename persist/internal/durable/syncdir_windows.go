package durable

// syncDir does nothing: the journal of the file system makes names durable.
func syncDir(string) error { return nil }
