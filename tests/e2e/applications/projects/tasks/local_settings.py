ADMIN_KEY = "only for ann"
