policies:
  quota:
    calendar-window: {limit: 2, period: month}
