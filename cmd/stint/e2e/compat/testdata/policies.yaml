# Every release with stint apply must accept this file.
policies:
  applied: {capacity: 5, rate: 1/d}
