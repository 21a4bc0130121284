package acl

// Parse is parseFile, for the tests that need the whole command table and so are outside the package.
func (us *Users) Parse(text string) (*Set, error) {
	users, err := us.parseFile([]byte(text))
	return &Set{users, us.implicit, digestOf(users)}, err
}

func (u *User) Line() string { return u.aclFileLine() }

func (s *Set) All() map[string]*User { return s.users }

var CategoryNames = categoryNames
