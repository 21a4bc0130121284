package resp

// AppendArguments appends the arguments of a command that begins with '*' to dst. They are parts of command. The Guard
// must have called it Complete, because no length is checked again. It allocates only if dst is too short; Guard.Args
// says what is enough.
func AppendArguments(dst [][]byte, command []byte) [][]byte {
	at := len("*1\r\n")
	for command[at-1] != '\n' {
		at++
	}
	for at < len(command) {
		size := int(command[at+1] - '0') // after the '$'
		for at += 2; command[at] != '\r'; at++ {
			size = 10*size + int(command[at]-'0')
		}
		at += len("\r\n")
		dst = append(dst, command[at:at+size])
		at += size + len("\r\n")
	}
	return dst
}
