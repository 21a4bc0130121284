package acl

// Parse is parse, for the tests that need the whole command table and so are outside the package.
func (us *Users) Parse(text string) (*Set, error) {
	users, err := us.parse([]byte(text))
	return &Set{users, us.implicit, digestOf(users)}, err
}

func (u *User) Line() string { return u.line() }

func (s *Set) All() map[string]*User { return s.users }

var CategoryNames = categoryNames
