"""Programs that play the same commands or faults on Standfast and on the originals, and compare the results."""
