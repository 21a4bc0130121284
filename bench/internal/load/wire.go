package load

import (
	"bytes"
	"strconv"
	"strings"
	"sync/atomic"
)

// keyDigits is the length of a key number.
const keyDigits = 12

// pipeline is a number of equal requests. Only the digits of their keys change
// from one send to the next.
type pipeline struct {
	bytes    []byte
	size     int   // of one request
	slots    []int // where the key numbers of a request begin
	serials  []int // likewise, its serial numbers
	commands int   // in a request
}

func encodePipeline(request string, depth int) *pipeline {
	var one []byte
	p := &pipeline{}
	for command := range strings.SplitSeq(request, " ; ") {
		args := strings.Fields(command)
		p.commands++
		one = append(one, "*"+strconv.Itoa(len(args))+"\r\n"...)
		for _, arg := range args {
			size := len(arg) + (strings.Count(arg, "#")+strings.Count(arg, "%"))*(keyDigits-1)
			one = append(one, "$"+strconv.Itoa(size)+"\r\n"...)
			for _, c := range []byte(arg) {
				switch c {
				case '#':
					p.slots = append(p.slots, len(one))
				case '%':
					p.serials = append(p.serials, len(one))
				default:
					one = append(one, c)
					continue
				}
				one = append(one, "000000000000"...)
			}
			one = append(one, "\r\n"...)
		}
	}
	p.bytes, p.size = bytes.Repeat(one, depth), len(one)
	return p
}

// serial is the last serial number.
var serial atomic.Int64

// setKey writes a key number into request i, and the next serial number.
func (p *pipeline) setKey(i int, key int64) {
	p.writeNumber(i, p.slots, key)
	if p.serials != nil {
		p.writeNumber(i, p.serials, serial.Add(1))
	}
}

func (p *pipeline) writeNumber(i int, slots []int, n int64) {
	for _, slot := range slots {
		digits := p.bytes[i*p.size+slot:][:keyDigits]
		for j, v := keyDigits-1, n; j >= 0; j-- {
			digits[j] = '0' + byte(v%10)
			v /= 10
		}
	}
}

// scanReply measures the reply to a request of so many commands at the start of b: its
// length, 0 if it is not complete, and whether the first integer in it is denial. It does not
// allocate.
func scanReply(b []byte, commands int, denial string) (size int, denied bool, err error) {
	integers := 0
	for open := commands; open > 0; open-- { // values still to come: an array adds its elements
		end := bytes.IndexByte(b[size:], '\n')
		if end < 0 {
			return 0, false, nil
		}
		if end < 2 {
			return 0, false, errInvalidReply
		}
		kind, text := b[size], b[size+1:size+end-1]
		size += end + 1
		switch kind {
		case '+':
		case '-':
			return 0, false, &ServerError{Text: string(text)}
		case ':':
			integers++
			if integers == 1 {
				denied = string(text) == denial
			}
		case '$', '*':
			n, ok := parseLength(text)
			if !ok {
				return 0, false, errInvalidReply
			}
			if kind == '*' {
				open += n
			} else if text[0] != '-' { // $-1 is a string that is not there
				size += n + 2
				if size > len(b) {
					return 0, false, nil
				}
			}
		default:
			return 0, false, errInvalidReply
		}
	}
	return size, denied, nil
}

// parseLength reads the length of a string or an array, 0 for those that are not there.
func parseLength(text []byte) (n int, ok bool) {
	if string(text) == "-1" {
		return 0, true
	}
	for _, c := range text {
		if c < '0' || c > '9' || n > maxReply {
			return 0, false
		}
		n = 10*n + int(c-'0')
	}
	return n, len(text) > 0
}

// maxReply is the longest reply that is understood, in bytes.
const maxReply = 64 << 10
