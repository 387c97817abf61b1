"""Whole simulated clusters whose database machines drive model servers, judged by the writes that were acknowledged."""
