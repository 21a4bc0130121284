package load

import (
	"bytes"
	"strconv"
	"strings"
	"sync/atomic"
)

// keyDigits is the length of a key number.
const keyDigits = 12

// pipeline holds encoded copies of one request. Only the key numbers and serial numbers change between sends.
type pipeline struct {
	bytes    []byte
	size     int   // bytes per request
	slots    []int // offsets of the key numbers within a request
	serials  []int // offsets of the serial numbers within a request
	commands int   // number of commands per request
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

// setKey writes the key number and a new serial number into request i.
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

// scanReply scans the replies to one request, which consists of the given number of commands, at the start of b.
// size is their total length, or 0 if they are incomplete. denied reports whether their first integer equals
// denial. scanReply does not allocate.
func scanReply(b []byte, commands int, denial string) (size int, denied bool, err error) {
	integers := 0
	for open := commands; open > 0; open-- { // open counts the unread values, including array elements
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
			} else if text[0] != '-' { // $-1 is a null string, which has no payload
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

// parseLength parses the length of a RESP string or array. It returns 0 for a null (-1).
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

// maxReply is the maximum supported size of a reply, in bytes.
const maxReply = 64 << 10
