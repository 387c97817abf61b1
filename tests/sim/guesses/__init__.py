"""Plays the same days with and without each guess of the product, to show what the guess gains and what it costs."""
