package acl

// Parse is parse, for the tests that need the whole command table and so are outside the package.
func (us *Users) Parse(text string) (*Set, error) {
	users, err := us.parse([]byte(text))
	return &Set{users, us.implicit, digestOf(users)}, err
}

func (u *User) Line() string { return u.line() }

func (s *Set) All() map[string]*User { return s.users }

// NamedCommands are those that the tables of this package name.
func NamedCommands() (names []string) {
	for _, set := range []map[string]bool{metadataOnly, readsAndWrites, moves, findKeys} {
		for name := range set {
			names = append(names, name)
		}
	}
	for name := range targets {
		names = append(names, name)
	}
	for name := range changes {
		names = append(names, name)
	}
	return names
}
