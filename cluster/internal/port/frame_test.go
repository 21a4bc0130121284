package port

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"testing"
)

// pieces is a reader that gives out a few bytes at a time, as a socket may.
type pieces struct {
	b     []byte
	sizes []byte
	i     int
}

func (p *pieces) Read(b []byte) (int, error) {
	if len(p.b) == 0 {
		return 0, io.EOF
	}
	n := len(p.b)
	if len(p.sizes) > 0 {
		n = 1 + int(p.sizes[p.i%len(p.sizes)])
		p.i++
	}
	n = copy(b, p.b[:min(n, len(p.b))])
	p.b = p.b[n:]
	return n, nil
}

// plain reads frames in the simplest way.
func plain(b []byte, most int) (list []frame, err error) {
	for len(b) > 0 {
		if len(b) < 4 {
			return list, io.ErrUnexpectedEOF
		}
		n := int(binary.LittleEndian.Uint32(b))
		if len(b) < frameHeaderSize {
			return list, io.ErrUnexpectedEOF
		}
		if n < 9 || n > 9+most {
			return list, errors.New("length")
		}
		if len(b) < 4+n {
			return list, io.ErrUnexpectedEOF
		}
		list = append(list, frame{binary.LittleEndian.Uint64(b[4:]), b[12], slices.Clone(b[13 : 4+n])})
		b = b[4+n:]
	}
	return list, io.EOF
}

// FuzzFrames reads frames that arrive in pieces.
func FuzzFrames(f *testing.F) {
	two := appendFrame(appendFrame(nil, 1, 2, []byte("hello")), 1<<63, kindReply, nil)
	f.Add(two, []byte{0})
	f.Add(two[:len(two)-1], []byte{3, 200})
	f.Add([]byte{255, 255, 255, 255, 0, 0, 0, 0, 0, 0, 0, 0, 0}, []byte{})
	f.Fuzz(func(t *testing.T, b, sizes []byte) {
		const most = 1 << 20
		want, wantErr := plain(b, most)
		r := bufio.NewReader(&pieces{b: b, sizes: sizes})
		var got []frame
		var err error
		for buf := []byte(nil); ; {
			var f frame
			if f, err = readFrame(r, most, buf); err != nil {
				break
			}
			buf = f.payload // the next payload may overwrite it
			f.payload = slices.Clone(f.payload)
			got = append(got, f)
		}
		same := slices.EqualFunc(got, want, func(a, b frame) bool {
			return a.id == b.id && a.kind == b.kind && bytes.Equal(a.payload, b.payload)
		})
		if !same {
			t.Fatalf("read %d frames, not %d, or others", len(got), len(want))
		}
		if (err == io.EOF) != (wantErr == io.EOF) || (err == io.ErrUnexpectedEOF) != (wantErr == io.ErrUnexpectedEOF) {
			t.Fatalf("ended with %v, not %v", err, wantErr)
		}
	})
}
