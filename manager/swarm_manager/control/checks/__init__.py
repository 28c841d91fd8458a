"""The checks that refuse a write or warn of it. `control/admission.py` lists those that every write passes."""
