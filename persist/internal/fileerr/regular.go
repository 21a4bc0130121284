package fileerr

import "os"

// OpenRegular opens a regular file, or a link to one, for reading. For any other file type it returns ErrForeign
// without opening the file. Opening a pipe would wait for a writer, and opening a device may have side effects.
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
