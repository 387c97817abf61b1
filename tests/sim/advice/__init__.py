"""An owner who knows only what `crm doctor` prints, and does what it says."""
