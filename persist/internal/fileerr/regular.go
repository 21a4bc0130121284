package fileerr

import "os"

// OpenRegular opens a file for reading. Opening a pipe would wait for a writer, and opening a device may do
// anything. So everything except a regular file, or a link to one, is ErrForeign and is not opened.
func OpenRegular(path string) (*os.File, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, Foreign("it is not a regular file")
	}
	return os.Open(path)
}
