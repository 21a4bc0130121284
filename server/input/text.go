package input

import (
	"bytes"
	"fmt"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	byteOrderMark   = "\ufeff"
	replacementChar = "\ufffd"
)

// Text decodes the content of a text file, and returns it without a byte order mark (BOM). A BOM selects UTF-8 or
// UTF-16, which Windows PowerShell writes. Without one, the bytes stay as they are, even if they are invalid UTF-8,
// because they may be a password. Call Text where a file is read: parsers take its result.
//
// Errors begin with name, and never quote the content.
func Text(name string, data []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", name, err)
	case bytes.Contains(text, []byte{0}):
		return nil, fmt.Errorf("%s: the file has a NUL byte, so it is binary, damaged, or UTF-16 without a byte order mark: save it as UTF-8", name)
	case bytes.HasSuffix(text, []byte(replacementChar)) && !bytes.HasSuffix(data, []byte(replacementChar)):
		// The decoder reports no error for half a character. It would silently become part of the last value.
		return nil, fmt.Errorf("%s: the file is truncated within a UTF-16 character: save it again, as UTF-8", name)
	case bytes.HasSuffix(data, text):
		return data[len(data)-len(text):], nil // drop the copy, so that a large revision is not in memory twice
	}
	return text, nil
}

// ReadPEM reads a file of certificates or keys, and decodes it with Text.
func ReadPEM(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err := Text(path, data)
	if err != nil {
		return nil, fmt.Errorf("%w, in PEM form", err) // the file is probably DER or PKCS #12
	}
	return text, nil
}

// TrimBOM returns a JSON body, which is always UTF-8, without a leading byte order mark.
func TrimBOM(body []byte) []byte { return bytes.TrimPrefix(body, []byte(byteOrderMark)) }
